"""The handlers that a service offers, and the validation of arguments against their JSON Schemas."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

import jsonschema_rs
import msgspec

from wsaios.definitions.json_schema import compile_schema, shortened
from wsaios.kernel.errors import InvalidInput, InvalidValues
from wsaios.kernel.tasks.task import HandlerSpec

MAX_VIOLATIONS: Final = 100
_MAX_LISTED_BYTES: Final = 64 << 10
Location = tuple[str | int, ...]


class HandlerView(msgspec.Struct, frozen=True):
    """A registered handler. `schema` is the JSON Schema of its arguments."""

    name: str
    lane: str
    batch_size: int
    schema: dict[str, Any]


class Violation(NamedTuple):
    """A wrong value, and the keys and indexes that lead to it."""

    location: Location
    message: str
    missing: bool = False


class Schema:
    """A compiled JSON Schema. References to other documents are never fetched.

    A value that fits one of the `alternatives` has no violations either.
    """

    def __init__(self, schema: Mapping[str, Any], field: str = "schema", alternatives: Sequence[Schema] = ()) -> None:
        """Raise InvalidInput, naming `field`, unless `schema` is a valid JSON Schema."""
        self._alternatives = alternatives
        try:
            self._validator = compile_schema(schema, "it refers to {uri}; put that schema under $defs")
        except ValueError as error:
            raise InvalidInput(field, f"is not a valid JSON Schema: {str(error).splitlines()[0]}") from error

    def accepts(self, value: Any) -> bool:
        """Return whether a value has no violations."""
        return self._validator.is_valid(value) or any(schema.accepts(value) for schema in self._alternatives)

    def violations(self, value: Any, at: Location = ()) -> Iterator[Violation]:
        """Yield everything that is wrong with a value, which is located at `at`; of a large one, the first thing."""
        if self.accepts(value):
            return
        if len(msgspec.json.encode(value)) <= _MAX_LISTED_BYTES:
            # The validator collects all errors before it yields one.
            yield from _violations(self._validator.iter_errors(value), at)
            return
        try:
            self._validator.validate(value)
        except jsonschema_rs.ValidationError as error:
            yield from _violations([error], at)


def _violations(errors: Iterable[jsonschema_rs.ValidationError], at: Location) -> Iterator[Violation]:
    for error in errors:
        location = (*at, *error.instance_path)
        missing = getattr(error.kind, "property", None)
        unexpected = getattr(error.kind, "unexpected", None)
        branches = [branch for branch in getattr(error.kind, "context", ()) if not _wants_null(branch)]
        if missing is not None:
            yield Violation((*location, missing), "is missing", missing=True)
        elif unexpected and isinstance(error.instance, dict):
            yield from (Violation((*location, name), "is not a known name") for name in unexpected)
        elif len(branches) == 1:
            # An optional value: say what is wrong inside it, rather than that it fits no alternative.
            yield from _violations(branches[0], at)
        else:
            yield Violation(location, shortened(error.message, " … "))


def _wants_null(errors: list[jsonschema_rs.ValidationError]) -> bool:
    return [list(getattr(error.kind, "types", ())) for error in errors] == [["null"]]


class Catalog:
    """Looks up the registered handlers, including those that are registered later."""

    def __init__(self, specs: Mapping[str, HandlerSpec], find: Callable[[str], HandlerView | None]) -> None:
        self._specs = specs
        self._find = find
        self._compiled: dict[str, tuple[HandlerView, Schema]] = {}

    def handlers(self) -> list[HandlerView]:
        """Return all handlers, ordered by name."""
        return [handler for name in sorted(self._specs) if (handler := self._find(name)) is not None]

    def spec(self, handler: str) -> HandlerSpec | None:
        """Return the spec of a handler, or None if there is no such handler."""
        return None if self._find(handler) is None else self._specs[handler]

    def schema(self, handler: str) -> Schema | None:
        """Return the schema of a handler's arguments, or None if there is no such handler.

        Raises:
            InvalidInput: the handler was registered with an invalid schema.
        """
        view = self._find(handler)
        if view is None:
            return None
        known = self._compiled.get(handler)
        if known is None or known[0] is not view:
            field = f"the schema of handler {handler!r}"
            versions = [Schema(version.schema, field) for version in self._specs[handler].versions]
            known = self._compiled[handler] = view, Schema(view.schema, field, versions)
        return known[1]

    def check(self, handler: str, arguments: Mapping[str, Any]) -> None:
        """Raise InvalidValues unless the arguments fit. An unknown handler is left for `access` to refuse."""
        schema = self.schema(handler)
        if schema is not None and not schema.accepts(arguments):
            refuse(schema.violations(arguments, ("arguments",)))

    def check_rows(self, handler: str, rows: Iterable[Mapping[str, Any]]) -> None:
        """Check the rows of a batch as `check` does. Rows are counted from 0, as in the JSON array."""
        schema = self.schema(handler)
        if schema is not None:
            refuse(violation for index, row in enumerate(rows) for violation in schema.violations(row, ("rows", index)))


def refuse(violations: Iterable[Violation], advice: str = "") -> None:
    """Raise InvalidValues with the first `MAX_VIOLATIONS` violations, if there is any. `advice` ends its message."""
    reported = list(islice(violations, MAX_VIOLATIONS))
    if reported:
        location, message, missing = reported[0]
        more = f" (and {len(reported) - 1} more)" if len(reported) > 1 else ""
        if advice:
            more += f"; {advice}"
        wrong = [(_pointer(violation.location), violation.message) for violation in reported]
        code = "missing_required_parameter" if missing else None
        raise InvalidValues(".".join(map(str, location)) or "body", message + more, wrong, code=code)


def _pointer(location: Location) -> str:
    return "".join("/" + str(part).replace("~", "~0").replace("/", "~1") for part in location)
