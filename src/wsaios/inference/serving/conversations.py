"""Give a model's requests their tenant's part of the memory, and continue translated responses from it."""

import asyncio
import logging
from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import msgspec
from msgspec.structs import replace

from wsaios.definitions.json_schema import Mismatch, check_schema
from wsaios.inference.conversation_memory import Caller, ConversationMemory, current_caller
from wsaios.inference.errors import response_not_found
from wsaios.inference.formats.requests import RESPONSES, is_request
from wsaios.inference.formats.responses_api.from_chat import TRANSLATED_PREFIX
from wsaios.inference.serving.answer_checks import TooCostly, checked_answer
from wsaios.inference.serving.calls import Answer, Call
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.kernel.ports.model import ModelInput, ModelOutput


class Conversations:
    """One model's use of the `memory`. With a `ttl_s` of 0, nothing is kept or found."""

    def __init__(self, memory: ConversationMemory | None, ttl_s: float) -> None:
        self._memory = memory if ttl_s else None
        self._ttl_s = ttl_s

    async def answer(self, call: Call, tenants: Sequence[str], inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Answer inputs through `call`, each with its `current_caller`. `tenants` is indexed by `ModelInput.row`."""
        groups: dict[Caller, list[int]] = {}
        for at, given in enumerate(inputs):
            # Online calls run at most once, also those that arrive through a standby.
            caller = Caller(
                tenants[given.row],
                self._memory,
                self._ttl_s,
                given.at_most_once,
                given.schema is not None,
                _mismatch_of,
            )
            groups.setdefault(caller, []).append(at)
        answers: dict[int, Answer] = {}

        async def ask(caller: Caller) -> None:
            token = current_caller.set(caller)
            try:
                answers.update(zip(groups[caller], await call([inputs[at] for at in groups[caller]]), strict=True))
            finally:
                current_caller.reset(token)

        await (ask(*groups) if len(groups) == 1 else asyncio.gather(*map(ask, groups)))
        return [answers[at] for at in range(len(inputs))]

    def continued(self, row: object, tenant: str, *, remote: bool) -> object:
        """Return a row with the whole conversation in place of the id of a translated response.

        Raises:
            InvalidField: that response, or one before it, is not in the memory.
        """
        body = _responses_body(row)
        wanted = body.get("previous_response_id")
        if not (isinstance(wanted, str) and (wanted.startswith(TRANSLATED_PREFIX) or not remote)):
            return row
        caller = Caller(tenant, self._memory, self._ttl_s)
        previous = wanted
        items = _items(body)
        while previous:
            if (kept := caller.recall(f"response {previous}")) is None:
                raise response_not_found(wanted)
            previous = kept["previous"]
            items = kept["items"] + items
        rest = {name: value for name, value in body.items() if name != "previous_response_id"}
        return {"url": RESPONSES, "body": rest | {"input": items}}

    def marked(self, row: object, output: Answer, *, online: bool) -> Answer:
        """Return a translated response with what it continues, and with whether it will be kept.

        The many responses of a batch would displace those of agents, so they are kept only if the request says so.
        """
        body = _responses_body(row)
        if not (body and isinstance(output, ModelOutput) and _is_translated(output.value)):
            return output
        store = self._memory is not None and bool(online if body.get("store") is None else body["store"])
        fields = {"store": store, "previous_response_id": body.get("previous_response_id")}
        return replace(output, value=output.value | fields)

    def keep(self, row: object, tenant: str, response: Any) -> None:
        """Remember the response that a row's caller got, if `marked` has said so."""
        if (body := _responses_body(row)) and _is_translated(response) and response["store"]:
            kept = {"previous": body.get("previous_response_id"), "items": _items(body) + response["output"]}
            Caller(tenant, self._memory, self._ttl_s).remember(f"response {response['id']}", kept)


async def _mismatch_of(text: str, schema: dict[str, Any]) -> str | None:
    try:
        given = msgspec.json.decode(text)
        # The check also accepts a value that is wrapped or spelled differently, but the caller gets the text as it is.
        if await checked_answer(text, check_schema("schema", schema), cut_off=False) != given:
            return "it is not exactly a value that the schema allows"
    except (InvalidInput, MissingExtra, TooCostly) as error:
        # A schema that our validator cannot use says nothing against an answer that is paid for.
        _warn_once(str(error))
    except msgspec.MsgspecError:
        return "it is not JSON"
    except Mismatch as mismatch:
        return str(mismatch)
    return None


@lru_cache(maxsize=64)
def _warn_once(reason: str) -> None:
    logging.getLogger("wsaios").warning("an answer was not checked against its schema: %s", reason)


def _responses_body(row: object) -> dict[str, Any]:
    """Return the body of a Responses request; empty for any other row."""
    return row["body"] if is_request(row) and row["url"] == RESPONSES and isinstance(row["body"], dict) else {}


def _is_translated(response: object) -> bool:
    return isinstance(response, dict) and str(response.get("id")).startswith(TRANSLATED_PREFIX)


def _items(body: dict[str, Any]) -> list[Any]:
    given = body.get("input") or []
    return given if isinstance(given, list) else [{"role": "user", "content": given}]
