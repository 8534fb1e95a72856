"""Separate a model's thinking from its answer, where the server leaves both in one text."""

import re
from typing import Final, Literal

import msgspec

OPENING_TAG: Final = "<think>"
CLOSING_TAG: Final = "</think>"
_CLOSING_LINE: Final = re.compile(rf"^{CLOSING_TAG}[ \t\r]*$", re.MULTILINE)
_CLOSING_AFTER_SENTENCE: Final = re.compile(rf"(?:^|(?<=[.!?。])){CLOSING_TAG}", re.MULTILINE)


def split_thinking(text: str, prompt: str | None = "") -> tuple[str, str]:
    """Return the thinking and the answer.

    The opening tag may be missing, because many chat templates put it into the prompt. An answer can also quote the
    closing tag, so that alone does not count inside JSON, and needs a line of its own if `prompt` contains it. If the
    prompt is unknown (None), the tag has to start a line or directly follow a sentence.
    """
    if text.lstrip().startswith(OPENING_TAG):
        thinking, _, answer = text.lstrip().removeprefix(OPENING_TAG).partition(CLOSING_TAG)
        return thinking.strip(), answer.lstrip()
    at = text.find(CLOSING_TAG)
    if at >= 0 and (prompt is None or CLOSING_TAG in prompt):
        unquoted = (_CLOSING_AFTER_SENTENCE if prompt is None else _CLOSING_LINE).search(text)
        at = -1 if unquoted is None else unquoted.start()
    if at < 0 or OPENING_TAG in text[:at] or _is_json(text):
        return "", text
    return text[:at].strip(), text[at + len(CLOSING_TAG) :].lstrip()


class ThinkingSplitter:
    """Separates the thinking from a text that arrives in pieces. The text has to start with the opening tag."""

    def __init__(self) -> None:
        self._held = ""
        self._place: Literal["start", "thinking", "between", "answer"] = "start"

    def add(self, piece: str) -> tuple[str, str]:
        """Return the thinking and the answer that are now certain. What may be the start of a tag is held back."""
        text = self._held + piece
        thinking = ""
        self._held = ""
        if self._place == "start":
            if text.lstrip().startswith(OPENING_TAG):
                self._place = "thinking"
                text = text.lstrip().removeprefix(OPENING_TAG)
            elif OPENING_TAG.startswith(text.lstrip()):
                self._held = text
                return "", ""
            else:
                self._place = "answer"
        if self._place == "thinking":
            thinking, closed, text = text.partition(CLOSING_TAG)
            if not closed:
                at = thinking.rfind("<")
                if at >= 0 and CLOSING_TAG.startswith(thinking[at:]):
                    thinking, self._held = thinking[:at], thinking[at:]
                return thinking, ""
            self._place = "between"
        if self._place == "between" and (text := text.lstrip()):
            self._place = "answer"
        return thinking, text

    def end(self) -> tuple[str, str]:
        """Return the thinking and the answer that were held back."""
        held = self._held
        self._held = ""
        return (held, "") if self._place == "thinking" else ("", held)


def _is_json(text: str) -> bool:
    try:
        msgspec.json.decode(text, type=msgspec.Raw)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return False
    return True
