"""Check that an answer does what its request demanded, where Anthropic could not be made to enforce that."""

from typing import Any

import msgspec

from wsaios.inference.conversation_memory import Caller


class Demands(msgspec.Struct):
    """What is left for us to check.

    Attributes:
        call: The tool that must be called. It is empty if any tool will do, and None if no call is needed.
        arguments: The schemas of the strict tools, by name.
        answer: The schema of the text.
        over_limit: Whether a tool was sent without ``strict`` because of the model's limits.
    """

    call: str | None = None
    arguments: dict[str, Any] = {}
    answer: dict[str, Any] | None = None
    over_limit: bool = False

    @property
    def instruction(self) -> str:
        """The words that ask for the call; empty if none is needed."""
        tool = f"the tool {self.call}" if self.call else "one of the tools"
        return "" if self.call is None else f"Respond by calling {tool}. Do not answer in text."

    async def problem_of(self, content: list[dict[str, Any]], caller: Caller) -> str | None:
        """Return what is wrong with the blocks of a whole answer, if anything."""
        calls = [each for each in content if each["type"] == "tool_use"]
        if self.call is not None and not (calls and all(self.call in {"", each["name"]} for each in calls)):
            return f"the model did not call {self.call or 'a tool'} as tool_choice demands, and it cannot be forced to"
        if caller.mismatch_of is None:
            return None
        for each in calls:
            text, schema = msgspec.json.encode(each.get("input") or {}).decode(), self.arguments.get(each["name"])
            if schema is not None and (mismatch := await caller.mismatch_of(text, schema)):
                return f"the arguments for the strict tool {each['name']} do not fit its schema: {mismatch}"
        if calls or self.answer is None or caller.checks_answer:
            return None
        mismatch = await caller.mismatch_of("".join(each.get("text", "") for each in content), self.answer)
        return mismatch and f"the answer does not fit the response_format: {mismatch}"
