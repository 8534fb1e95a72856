"""Separate a model's thinking from its answer, where the server leaves both in one text."""

import re
from typing import Final

import msgspec

_OPENING: Final = "<think>"
_CLOSING: Final = "</think>"
_CLOSING_LINE: Final = re.compile(rf"^{_CLOSING}[ \t\r]*$", re.MULTILINE)


def split_thinking(text: str, prompt: str = "") -> tuple[str, str]:
    """Return the thinking and the answer.

    The opening tag may be missing, because many chat templates put it into the prompt. An answer can also quote the
    closing tag, so that alone does not count inside JSON, and needs a line of its own if `prompt` contains it.
    """
    if text.lstrip().startswith(_OPENING):
        thinking, _, answer = text.lstrip().removeprefix(_OPENING).partition(_CLOSING)
        return thinking.strip(), answer.lstrip()
    at = text.find(_CLOSING)
    if at >= 0 and _CLOSING in prompt:
        line = _CLOSING_LINE.search(text)
        at = -1 if line is None else line.start()
    if at < 0 or _OPENING in text[:at] or _is_json(text):
        return "", text
    return text[:at].strip(), text[at + len(_CLOSING) :].lstrip()


def _is_json(text: str) -> bool:
    try:
        msgspec.json.decode(text, type=msgspec.Raw)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return False
    return True
