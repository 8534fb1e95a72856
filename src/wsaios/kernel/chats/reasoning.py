"""Give a model its reasoning back, with the calls that it led to. Some providers refuse a history without it."""

from collections.abc import Mapping, Sequence

from wsaios.kernel.chats.messages import Item, call_ids_in
from wsaios.kernel.chats.parts import read_by_model
from wsaios.kernel.chats.stored import AnswerNote, StoredCall, StoredTurn


def reasoning_by_call(turns: Sequence[StoredTurn], model: str) -> dict[str, Item]:
    """Return the `AnswerNote.native` of a model's answers, each by the id of its first call in a history."""
    reasoning = {}
    for turn in (turn for latest in turns for turn in (*latest.replaced, latest)):
        notes = turn.notes_of(AnswerNote).values()
        natives = {note.subject: note.native for note in notes if note.native and note.model == model}
        for part in read_by_model(turn) if natives else ():
            if isinstance(part, StoredCall) and part.answer in natives:
                reasoning[part.id] = natives.pop(part.answer)
    return reasoning


def with_reasoning(items: list[Item], reasoning: Mapping[str, Item]) -> list[Item]:
    """Return messages with the reasoning that was stored in the form of their API."""
    restored: list[Item] = []
    for item in items:
        native = next((reasoning[call_id] for call_id in call_ids_in(item) if call_id in reasoning), {})
        if "tool_calls" in item:
            restored.append(item | native.get("fields", {}))
            continue
        if item.get("type") == "function_call":
            # In Responses, the reasoning is an item of its own, before the answer's text.
            has_text = bool(restored) and restored[-1].get("role") == "assistant"
            if has_text and "phase" in native:
                restored[-1] = restored[-1] | {"phase": native["phase"]}
            position = len(restored) - 1 if has_text else len(restored)
            restored[position:position] = native.get("items", ())
        restored.append(item)
    return restored
