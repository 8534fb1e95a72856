"""Validate the options that apply to a batch as a whole, and turn them into its definition."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, get_args

from msgspec.structs import replace

from wsaios.kernel.batch_definition import DEFINITION, STOP, BatchDefinition, OnStop, put_definition
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.stage import Meta
from wsaios.kernel.task import NewTask
from wsaios.scheduler.planning.calls import seconds


def _boolean(field: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise InvalidInput(field, f"must be true or false, not {value!r:.80}")
    return value


def _on_stop(field: str, value: object) -> str:
    if not isinstance(value, str) or value not in get_args(OnStop):
        raise InvalidInput(field, f"must be one of {', '.join(get_args(OnStop))}, not {value!r:.80}")
    return str.__str__(value)


_CHECKS: Final[dict[str, Callable[[str, object], object]]] = {
    "hold": _boolean,
    "outage_timeout_s": seconds,
    "on_stop": _on_stop,
}


def split_options(options: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the validated options of the batch as a whole, and the other options, which are those of its rows.

    Raises:
        InvalidInput: an option of the batch is invalid.
    """
    own = {name: check(name, options[name]) for name, check in _CHECKS.items() if options.get(name) is not None}
    return own, {name: value for name, value in options.items() if name not in _CHECKS}


def changed(definition: BatchDefinition, options: Mapping[str, Any], handlers: Sequence[str]) -> BatchDefinition:
    """Return a definition with validated `options` applied. `handlers` are those of the batch's stages.

    Raises:
        InvalidInput: an option could have no effect.
    """
    found = replace(definition, **options)
    if not any(map(found.holds, handlers)):
        for name in ("outage_timeout_s", "on_stop"):
            if name in options:
                raise InvalidInput(name, "has no effect on a batch that does not hold; set hold to true")
    return found


def with_definition(meta: Meta, options: Mapping[str, Any], template: NewTask) -> Meta:
    """Return the metadata of a new batch with the definition that validated `options` give it.

    Raises:
        InvalidInput: an option could have no effect.
    """
    kept = {name: value for name, value in meta.items() if name not in {DEFINITION, STOP}}
    handlers = [template.handler, *(stage.handler for stage in template.then)]
    put_definition(kept, changed(BatchDefinition(), options, handlers))
    return kept
