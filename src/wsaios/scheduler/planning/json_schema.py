"""Compile JSON Schemas, ask a model for an answer that fits one, and find that answer in a text."""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from itertools import islice
from typing import Any, Final, NoReturn

import msgspec

from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.scheduler.planning.schema_cost import MAX_PARTS, SchemaCost, cost_of, pointed_at

MAX_SCHEMA_BYTES: Final = 1 << 20
_AUTOMATON_BYTES: Final = 10 << 20
_ALL_AUTOMATA_BYTES: Final = 32 << 20
_MAX_AUTOMATA: Final = 2000
_MAX_OPENINGS: Final = 1000
_COMBINATIONS: Final = ("allOf", "anyOf", "oneOf")
_PROSE: Final = re.compile(r"\s*(?!true|false|null)[^\W\d]")
_FENCED: Final = re.compile(r"```(?:json)?(.*?)```", re.DOTALL | re.IGNORECASE)
_OPENING: Final = re.compile(r"[{\[]")
_WORDS: Final = re.compile(r"[\w ]*[}\]]")
_SHOWN_ERRORS: Final = 3
_ERROR_CHARS: Final = 300


class Mismatch(Exception):
    """A text holds no JSON value that fits the schema. The message can be shown to the model."""


def compile_schema(
    schema: Mapping[str, Any],
    refusal: str = "$ref can refer only to a part of the same schema",
    automaton_bytes: int = _AUTOMATON_BYTES,
) -> Any:
    """Return a validator. A reference to another document fails with `refusal`, which may have `{uri}`.

    Raises:
        ValueError: the schema is invalid, or has such a reference.
        MissingExtra: jsonschema-rs is not installed.
    """
    try:
        from jsonschema_rs import FancyRegexOptions, ReferencingError, validator_for  # noqa: PLC0415  # an optional dependency
    except ImportError as error:
        raise MissingExtra("jsonschema-rs, which validates structured output,", "schema") from error

    def refuse(uri: str) -> NoReturn:
        # A schema may come over the network, so it must not make the scheduler read a file or a URL.
        raise ValueError(refusal.format(uri=uri))

    try:
        patterns = FancyRegexOptions(size_limit=automaton_bytes)
        return validator_for(dict(schema), retriever=refuse, pattern_options=patterns)
    except ReferencingError as error:
        raise ValueError(str(error)) from error


def shortened(message: str, gap: str = "…") -> str:
    """Cut the middle out of a long message, which begins with the value and ends with what is wrong."""
    half = _ERROR_CHARS // 2
    return message if len(message) <= _ERROR_CHARS else f"{message[:half]}{gap}{message[-half:]}"


def check_schema(field: str, schema: object) -> dict[str, Any]:
    """Return `schema` if it is a valid JSON Schema that refers to no other file or URL.

    Raises:
        InvalidInput: it is not.
        MissingExtra: jsonschema-rs is not installed.
    """
    if not isinstance(schema, dict):
        raise InvalidInput(field, f"must be a JSON Schema object, not {json_type_name(schema)}")
    if ("type" not in schema and "schema" in schema) or schema.get("type") == "json_schema":
        raise InvalidInput(field, "looks like a response_format; give only the JSON Schema inside it")
    try:
        _validator(msgspec.json.encode(schema))
    except (TypeError, ValueError) as error:
        raise InvalidInput(field, f"is not a valid JSON Schema: {_first_line(error)}") from None
    return schema


def with_instruction(messages: list[dict[str, Any]], schema: dict[str, Any]) -> list[dict[str, Any]]:
    """Add the schema to the last user message, since many servers ignore ``response_format``."""
    text = f"Reply with only JSON that is valid against this JSON Schema:\n{msgspec.json.encode(schema).decode()}"
    *earlier, last = messages
    content = last.get("content")
    if last["role"] != "user" or not isinstance(content, str | list):
        return [*messages, {"role": "user", "content": text}]
    longer = f"{content}\n\n{text}" if isinstance(content, str) else [*content, {"type": "text", "text": text}]
    return [*earlier, {**last, "content": longer}]


def with_correction(messages: list[dict[str, Any]], answer: str, mismatch: Mismatch) -> list[dict[str, Any]]:
    """Continue a conversation with a wrong answer and the request to correct it."""
    request = f"That reply is not valid: {mismatch}. Reply with only the corrected JSON."
    return [*messages, {"role": "assistant", "content": answer or "(nothing)"}, {"role": "user", "content": request}]


def parse_answer(text: str, schema: dict[str, Any], *, cut_off: bool, explain: bool = True) -> Any:
    """Return the first JSON value in `text` that fits the schema. It may be in a code fence or among other words.

    This has no limit on time or memory. Without `explain`, the error does not say what is wrong, which costs far less.

    Raises:
        Mismatch: there is none.
    """
    validator = _validator(msgspec.json.encode(schema))
    wrong: list[Any] = []
    # Prose that was cut off may be thinking whose closing tag never came, and JSON in it only a draft.
    for value in () if cut_off and _PROSE.match(text) else _values(text):
        # The start of a number is also a number.
        if cut_off and isinstance(value, int | float):
            continue
        if validator.is_valid(value):
            return value
        wrong = wrong or [value]
    if not wrong:
        raise Mismatch("it contains no complete JSON value")
    if not explain:
        raise Mismatch("a part of it does not fit the schema")
    raise Mismatch("; ".join(map(_describe, islice(validator.iter_errors(wrong[0]), _SHOWN_ERRORS))))


def _values(text: str) -> Iterator[Any]:
    for piece in (text, *_FENCED.findall(text)):
        with suppress(msgspec.MsgspecError, ValueError, RecursionError):
            yield msgspec.json.decode(piece)
    at = 0
    for _ in range(_MAX_OPENINGS):
        if (start := _OPENING.search(text, at)) is None:
            return
        try:
            _, at = json.JSONDecoder().raw_decode(text, start.start())
            yield msgspec.json.decode(text[start.start() : at])  # unlike json, it rejects NaN and lone surrogates
        except json.JSONDecodeError:
            # Only brackets around plain words are skipped. A part of broken JSON must not pass for the whole answer.
            if not _WORDS.match(text, start.end()):
                return
            at = start.end()
        except (msgspec.MsgspecError, ValueError, RecursionError):
            return


@lru_cache(maxsize=64)
def schema_cost(schema: bytes) -> SchemaCost:
    """Return the cost of a schema that is given as JSON."""
    return cost_of(msgspec.json.decode(schema))


@lru_cache(maxsize=64)
def _validator(schema: bytes) -> Any:
    """Compile a schema that may come from a tenant. Raise `ValueError` if that could take long."""
    if len(schema) > MAX_SCHEMA_BYTES:
        raise ValueError(f"it has {len(schema):,} bytes, and the limit is {MAX_SCHEMA_BYTES:,}")
    cost = schema_cost(schema)
    if cost.unevaluated * cost.parts > MAX_PARTS:
        raise ValueError("it is too complex for unevaluatedProperties and unevaluatedItems; use additionalProperties")
    if cost.automata > _MAX_AUTOMATA:
        raise ValueError(f"it has more than {_MAX_AUTOMATA:,} regular expressions, counting their assertions")
    automaton_bytes = min(_AUTOMATON_BYTES, _ALL_AUTOMATA_BYTES // max(1, cost.automata))
    try:
        return compile_schema(msgspec.json.decode(schema), automaton_bytes=automaton_bytes)
    except ValueError as error:
        # The library has one message for a malformed regular expression and for one that is too large.
        if not (reason := str(error).partition("\n")[0]).endswith('is not a "regex"'):
            raise
        raise ValueError(f"{reason}, or is too large once compiled; prefer maxLength to {{1,500}}") from error


def _describe(error: Any) -> str:
    path = "/".join(map(str, error.instance_path))
    return f"{f'at /{path}, ' if path else ''}{_first_line(error)}"


def _first_line(error: Exception) -> str:
    return shortened(str(error).partition("\n")[0])


def schema_fields(schema: object) -> tuple[str, ...]:
    """Return the names of the schema's properties, in order; none if it is no schema of an object.

    Local references are followed, and the properties of all alternatives count.
    """
    found: dict[str, None] = {}
    seen: set[int] = set()
    pending = [schema]
    while pending:
        part = pending.pop()
        if not isinstance(part, dict) or id(part) in seen:
            continue
        seen.add(id(part))
        if isinstance(properties := part.get("properties"), dict):
            found.update(dict.fromkeys(properties))
        pending += reversed(list(_subschemas(part, schema)))
    return tuple(found)


def _subschemas(part: dict[str, Any], root: object) -> Iterator[object]:
    reference = part.get("$ref")
    if isinstance(reference, str) and reference.startswith("#/"):
        yield pointed_at(root, reference)
    for keyword in _COMBINATIONS:
        if isinstance(alternatives := part.get(keyword), list):
            yield from alternatives
