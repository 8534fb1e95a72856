"""Validate the options that apply to a batch as a whole, and turn them into its definition."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, get_args

import msgspec
from msgspec.structs import replace

from wsaios.kernel.batch_definition import CHANGEABLE, DEFINITION, STOP, BatchDefinition, OnStop, put_definition
from wsaios.kernel.cascade import CASCADE
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.provider_batch import PACE, SHOWN
from wsaios.kernel.reuse import REUSED
from wsaios.kernel.stage import Meta
from wsaios.kernel.task import MODEL, HandlerSpec, NewTask
from wsaios.kernel.usage import BILLION
from wsaios.scheduler.planning.calls import check_integer, seconds
from wsaios.scheduler.planning.cascade_options import NEEDS_WAIT, cascade_fields, model_name, share
from wsaios.scheduler.planning.json_schema import check_schema
from wsaios.scheduler.planning.model_inputs import check_params, check_text
from wsaios.scheduler.planning.provider_batch_options import check_provider_batch, time_limit_s
from wsaios.scheduler.planning.template import Template

Specs = Callable[[str], HandlerSpec | None]
"""Returns the spec of a handler, or None if it is not registered."""


def _boolean(field: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise InvalidInput(field, f"must be true or false, not {value!r:.80}")
    return value


def _on_stop(field: str, value: object) -> str:
    if not isinstance(value, str) or value not in get_args(OnStop):
        raise InvalidInput(field, f"must be one of {', '.join(get_args(OnStop))}, not {value!r:.80}")
    return str.__str__(value)


def _text(field: str, value: object) -> str:
    return check_text(field, checked(value, field))


def _template(field: str, value: object) -> str:
    return Template.parse(_text(field, value), field).text


def _templates(field: str, value: object) -> list[str | None]:
    given = value if isinstance(value, list | tuple) else [value]
    return [None if each is None or each == "" else _template(field, each) for each in given]


def _column(field: str, value: object) -> str:
    if not (name := _text(field, value)):
        raise InvalidInput(field, "must be the name of a column, but is empty")
    return name


_CHECKS: Final[dict[str, Callable[[str, object], object]]] = {
    "hold": _boolean,
    "outage_timeout_s": seconds,
    "on_stop": _on_stop,
    "max_cost": lambda field, value: seconds(field, value, 1 / BILLION, 1e9, what="number"),
    "token_budget": lambda field, value: check_integer(field, value, 1, 10**15),
    "prompt": _template,
    "system": _text,
    "schema": lambda field, value: check_schema(field, checked(value, field)),
    "params": lambda field, value: check_params(field, checked(value, field)),
    "then_prompt": _templates,
    "id_column": _column,
    "store_columns": _boolean,
    "reuse": _boolean,
    "provider_batch": _boolean,
    "finish_within_s": time_limit_s,
    "cheap_model": model_name,
    "agreement": share,
    "confidence": share,
}


def split_options(options: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the validated options of the batch as a whole, and the other options, which are those of its rows.

    Raises:
        InvalidInput: an option of the batch is invalid.
    """
    if "max_tokens" in options:
        raise InvalidInput(
            "max_tokens", "use token_budget to cap the batch, or the model's params to limit each answer"
        )
    own = {name: check(name, options[name]) for name, check in _CHECKS.items() if options.get(name) is not None}
    return own, {name: value for name, value in options.items() if name not in _CHECKS}


def changes_of(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the validated options for a batch that exists. Raises `InvalidInput`, also for an option of its rows."""
    own, others = split_options(options)
    if fixed := (own | others).keys() - CHANGEABLE:
        raise InvalidInput(min(fixed), f"cannot be changed; valid options: {', '.join(CHANGEABLE)}")
    return own


def identity_of(options: Mapping[str, Any]) -> str:
    """Return a canonical text of the options that determine each row's request, or "" if none is set.

    Two batches with the same text and the same rows make the same requests.
    """
    asking = _CHECKS.keys() - {*CHANGEABLE, "reuse"}
    fixed = {name: value for name, value in options.items() if name in asking}
    return msgspec.json.encode(fixed, order="sorted").decode() if fixed else ""


def changed(
    definition: BatchDefinition, options: Mapping[str, Any], handlers: Sequence[str], specs: Specs
) -> BatchDefinition:
    """Return a definition with validated `options` applied. `handlers` are those of the batch's stages.

    Raises:
        InvalidInput: an option could have no effect.
    """
    found = replace(definition, **options)
    if not any(map(found.holds, handlers)):
        for name in ("outage_timeout_s", "on_stop"):
            if name in options and not (options[name] == "pause" and found.cap is not None):
                raise InvalidInput(name, "has no effect on a batch that does not hold; set hold to true")
    called = [*handlers, found.cheap_handler] if found.cheap_handler else handlers
    for spec in map(specs, called if "max_cost" in options else ()):
        if spec is not None and spec.unpriced:
            raise InvalidInput("max_cost", f"{spec.name} has no price; give it one, or use token_budget")
    caps = options.keys() & {"max_cost", "token_budget"}
    if caps and not any(spec is None or spec.reports_usage for spec in map(specs, handlers)):
        hint = "use a model, or give the handler a Context and call context.used(…)"
        raise InvalidInput(min(caps), f"no handler of this batch can report usage; {hint}")
    check_provider_batch(found, options, handlers[0], specs(handlers[0]))
    return found


def with_definition(meta: Meta, options: Mapping[str, Any], template: NewTask, specs: Specs) -> Meta:
    """Return the metadata of a new batch with the definition that validated `options` give it.

    Raises:
        InvalidInput: an option could have no effect.
    """
    kept = {name: value for name, value in meta.items() if name not in {DEFINITION, STOP, REUSED, SHOWN, PACE, CASCADE}}
    handlers = [template.handler, *(stage.handler for stage in template.then)]
    if options.get("provider_batch") and any(stage.overflow != "wait" for stage in template.then):
        raise InvalidInput("provider_batch", "its answers arrive all at once, so each stage's overflow must be wait")
    if "cheap_model" in options and any(stage.overflow != "wait" for stage in template.then):
        raise InvalidInput("cheap_model", NEEDS_WAIT)
    put_definition(kept, new_definition(options, handlers, specs))
    return kept


def new_definition(options: Mapping[str, Any], handlers: Sequence[str], specs: Specs) -> BatchDefinition:
    """Return the definition that validated `options` give a batch with these stages.

    Raises:
        InvalidInput: an option could have no effect.
    """
    fields, first = dict(options), specs(handlers[0])
    embeds = first is not None and first.model is not None and first.model.embeds
    for name in ("prompt", "system", "schema", "params"):
        if name in fields and not handlers[0].startswith(MODEL):
            raise InvalidInput(name, f"applies only to a model, and {handlers[0]} is not one")
        if name in fields and embeds and name in {"system", "schema"}:
            raise InvalidInput(name, f"does not apply to {handlers[0]}, which is an embedding model")
    unsupported = {} if first is None or first.model is None else first.model.unsupported
    for name, value in fields.get("params", {}).items():
        if name in unsupported and value not in (None, unsupported[name]):
            raise InvalidInput("params", f"the API of {handlers[0]} has no parameter {name!r}")
    if fields.get("reuse") and not handlers[0].startswith(MODEL):
        raise InvalidInput("reuse", f"applies only to a model, and {handlers[0]} is not one")
    if fields.get("reuse") and first is not None and not first.fingerprints:
        raise InvalidInput(
            "reuse", f"the scheduler does not know the settings of {handlers[0]}; declare the model there"
        )
    if fields.get("reuse") and handlers[1:]:
        # Otherwise each stage would replace the row, and no later batch could tell what was asked.
        fields["store_columns"] = True
    fields |= cascade_fields(fields, handlers, specs)
    prompts = stage_prompts("then_prompt", fields.pop("then_prompt", ()), handlers[1:])
    definition = changed(BatchDefinition(then_prompts=prompts), fields, handlers, specs)
    return replace(definition, embeds=embeds) if definition.renders else definition


def stage_prompts(field: str, templates: Sequence[str | None], stages: Sequence[str]) -> dict[str, str]:
    """Return the templates by handler. They belong to the models among the later `stages`, in order.

    Raises:
        InvalidInput: their number is not that of the models.
    """
    models = [name for name in stages if name.startswith(MODEL)]
    if templates and not models:
        raise InvalidInput(field, "applies only to a later stage that is a model, such as model/judge")
    if templates and len(templates) != len(models):
        reason = (
            f"give one for each later model ({', '.join(models)}), in order; an empty one passes the answer as it is"
        )
        raise InvalidInput(field, reason)
    return {name: text for name, text in zip(models, templates, strict=False) if text}
