"""Check that an answer does what its request demanded, where Anthropic could not be made to enforce that.

That is so for a forced `tool_choice` on the newest models or with a thinking budget, and for strict tools and schemas
beyond Anthropic's limits. It is also so for `allowed_tools`: Claude gets all tools, because their list must not change
during a conversation.

Checking a schema needs the extra ``schema``. Without it, strict tools beyond the limits are refused, and other answers
are returned unchecked, with a warning.
"""

from typing import Any

import msgspec

from wsaios.inference.conversation_memory import Caller


class Demands(msgspec.Struct):
    """What is left for us to check.

    Attributes:
        call: Whether a tool must be called.
        allowed: The only tools that may be called; None allows all.
        arguments: The schemas of the strict tools, by name.
        answer: The schema of the text.
        format_instruction: The words that stand for ``response_format``, unless they are in the system text.
        over_limit: Whether a tool was sent without ``strict`` because of the model's limits.
    """

    call: bool = False
    allowed: list[str] | None = None
    arguments: dict[str, Any] = {}
    answer: dict[str, Any] | None = None
    format_instruction: str = ""
    over_limit: bool = False

    @property
    def instruction(self) -> str:
        """All words that we add to the end of the conversation."""
        return " ".join(filter(None, (self.tool_instruction, self.format_instruction)))

    @property
    def tool_instruction(self) -> str:
        """The words that stand for ``tool_choice``; empty if the API enforces it."""
        tools = "a tool" if self.allowed is None else f"the tool {' or '.join(self.allowed)}"
        if self.call:
            return f"Respond by calling {tools}. Do not answer in text."
        return "" if self.allowed is None else f"In this response, you may call only {tools}."

    async def problem_of(self, content: list[dict[str, Any]], caller: Caller) -> str | None:
        """Return what is wrong with the blocks of a whole answer, if anything."""
        calls = [block for block in content if block["type"] == "tool_use"]
        if self.call and not calls:
            return "the model called no tool although tool_choice demands it, and it cannot be forced to"
        if others := [call["name"] for call in calls if self.allowed is not None and call["name"] not in self.allowed]:
            return f"the model called {others[0]}, which tool_choice does not allow"
        if caller.mismatch_of is None:
            return None
        for call in calls:
            text = msgspec.json.encode(call.get("input") or {}).decode()
            schema = self.arguments.get(call["name"])
            if schema is not None and (mismatch := await caller.mismatch_of(text, schema)):
                return f"the arguments for the strict tool {call['name']} do not fit its schema: {mismatch}"
        if calls or self.answer is None or caller.checks_answer:
            return None
        mismatch = await caller.mismatch_of("".join(block.get("text", "") for block in content), self.answer)
        return mismatch and f"the answer does not fit the response_format: {mismatch}"
