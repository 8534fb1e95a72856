"""Notice, from the history in a request, that an earlier request of its conversation has used an ordinary client.

The evidence is an id that a provider has made. Text proves nothing, because programs write assistant messages too.
"""

import re
from collections.abc import Iterator
from typing import Any, Final

from wsaios.engines.invoke.durable.journal import Journal
from wsaios.sdk.agents.request_parts import objects_in

REMEDY: Final = (
    "Requests are stored and capped only if their client has http_client() or async_http_client(); LangChain's models "
    "need both"
)
_ID_IN_ANSWER: Final = re.compile(rb'id":\s*"([a-z]+_[\w-]+)"')


class ReceivedIds:
    """The ids of the answers, tool calls and output items that the clients of one call have received."""

    def __init__(self) -> None:
        self._ids: set[str] = set()

    def note(self, content: bytes) -> None:
        """Remember the ids in the body of a response, whether it is JSON or a stream of events."""
        self._ids.update(match.decode() for match in _ID_IN_ANSWER.findall(content))

    def has_gap(self, body: dict[str, Any]) -> bool:
        """Return whether a request's history has an unknown id after a known one, with the same prefix and length.

        Unknown ids before that are from an earlier task. Those of another form are made up by a framework.
        """
        if not self._ids:
            return False
        known_forms = set()
        for answer_id in _ids_in_history(body):
            form = (answer_id.partition("_")[0], len(answer_id))
            if answer_id in self._ids:
                known_forms.add(form)
            elif form in known_forms:
                return True
        return False


def may_have_other_answers(journal: Journal) -> bool:
    """Return whether a call can have counted answers that its clients have not seen: from children or skipped steps."""
    return journal.has_own_children or any(map(journal.earlier.is_skipped, journal.earlier.ended))


def _ids_in_history(body: dict[str, Any]) -> Iterator[str]:
    for item in objects_in(body.get("messages") or body.get("input")):
        if item.get("type") == "function_call":
            ids = [item.get("call_id")]
        elif item.get("role") == "assistant":
            parts = (item, *objects_in(item.get("tool_calls")), *objects_in(item.get("content")))
            ids = [part.get("id") for part in parts]
        else:
            continue
        yield from (answer_id for answer_id in ids if isinstance(answer_id, str))
