"""Find the ids by which a Responses request refers to what a server has stored, and those that a response creates."""

from collections.abc import Collection, Iterator
from typing import Any

from wsaios.inference.formats.responses_api.fields import without_nulls
from wsaios.inference.formats.responses_api.messages import item_type
from wsaios.inference.formats.responses_api.output import REASONING_PREFIX
from wsaios.inference.formats.responses_api.signed_thinking import has_thinking_blocks
from wsaios.kernel.errors import InvalidInput


def created_ids(response: dict[str, Any]) -> set[str]:
    """Return the ids of a response, of its items, and of the containers that its tools ran in."""
    ids = [response.get("id")]
    for item in response["output"]:
        ids += (item.get("id"), item.get("container_id"), _member(item.get("environment"), "container_id"))
    return {identifier for identifier in ids if isinstance(identifier, str)}


def mentioned_ids(body: dict[str, Any]) -> set[str]:
    """Return all ids in a request by which a server might look something up."""
    ids = [*(value for _, value in _references(body)), *(item.get("id") for item in _items(body))]
    return {identifier for identifier in ids if isinstance(identifier, str)}


def earlier_turns(body: dict[str, Any]) -> dict[str, object]:
    """Return the ids that stand for parts of a request's conversation, by field."""
    references = {"previous_response_id": body.get("previous_response_id")}
    references |= {f"input[{at}].id": referenced_id(item) for at, item in enumerate(_items(body))}
    return without_nulls(references)


def referenced_id(item: object) -> object:
    """Return the id in an ``item_reference``; None for any other item."""
    return item.get("id") if isinstance(item, dict) and item_type(item) == "item_reference" else None


def has_encrypted_reasoning(body: dict[str, Any]) -> bool:
    """Return whether a request has reasoning that only its provider can read, and that a translation leaves out."""
    return any(map(_is_encrypted, _items(body)))


def confined(body: dict[str, Any], own: Collection[str], *, keeps_encrypted: bool = False) -> dict[str, Any]:
    """Return a request that can reach nothing stored but the ids in `own`.

    An item that carries its content only loses its id, so that a conversation can come from elsewhere. A reasoning item
    without plain text or signed thinking is left out, unless it has encrypted content and `keeps_encrypted` is set.

    Raises:
        InvalidInput: the request depends on another id.
    """
    for field, value in _references(body):
        if not (isinstance(value, str) and value in own):
            reason = f"{value!r:.100} was not found among what this model's server has stored for your tenant"
            raise InvalidInput(field, f"{reason}; send the whole conversation in `input`")
    items = []
    for item in _items(body):
        if "id" not in item or (isinstance(item["id"], str) and item["id"] in own):
            items.append(item)
        elif item_type(item) != "reasoning" or _has_thinking(item) or (keeps_encrypted and _is_encrypted(item)):
            items.append({name: value for name, value in item.items() if name != "id"})
    return body | {"input": items} if isinstance(body["input"], list) else body


def _is_encrypted(item: dict[str, Any]) -> bool:
    return bool(item.get("encrypted_content")) and not has_thinking_blocks(item)


def _has_thinking(item: dict[str, Any]) -> bool:
    is_ours = str(item["id"]).startswith(REASONING_PREFIX)
    return bool(item.get("content") or (is_ours and item.get("summary"))) or has_thinking_blocks(item)


def _references(body: dict[str, Any]) -> Iterator[tuple[str, object]]:
    """Yield the field and the id of each reference that the request cannot do without."""
    comparison = _member(body.get("prompt_cache_options"), "comparison_response_id")
    references = earlier_turns(body)
    references["prompt_cache_options.comparison_response_id"] = comparison
    for at, tool in enumerate(body.get("tools") or ()):
        container = _member(tool, "container")
        references[f"tools[{at}].container"] = None if isinstance(container, dict) else container
        references[f"tools[{at}].environment.container_id"] = _member(_member(tool, "environment"), "container_id")
    for at, item in enumerate(_items(body)):
        references[f"input[{at}].container_id"] = item.get("container_id")
        references[f"input[{at}].approval_request_id"] = item.get("approval_request_id")
    return ((field, value) for field, value in references.items() if value is not None)


def _items(body: dict[str, Any]) -> list[dict[str, Any]]:
    return body["input"] if isinstance(body["input"], list) else []


def _member(value: object, name: str) -> object:
    return value.get(name) if isinstance(value, dict) else None
