"""The options of a batch as a whole. Each is declared here once, and every interface takes its rules from here."""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Annotated, Any, Final, NamedTuple, get_args, get_type_hints

import msgspec

from wsaios.definitions.calls import ATTEMPT_CHECKS, check_integer, seconds
from wsaios.definitions.cascade_options import model_name, share, shares_by_label
from wsaios.definitions.credentials import HIDDEN, has_hidden
from wsaios.definitions.examples import Example, check_examples, labels_for_examples
from wsaios.definitions.fields import check_fields, schema_of_fields
from wsaios.definitions.json_schema import check_schema
from wsaios.definitions.labels import check_labels
from wsaios.definitions.model_inputs import check_params, check_text
from wsaios.definitions.provider_batch_options import time_limit_s
from wsaios.definitions.template import Template
from wsaios.kernel.batches.batch_definition import BatchDefinition, OnStop
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.codec.text import storable
from wsaios.kernel.costs.usage import BILLION
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import ANY_VALUE, option

Check = Callable[[str, Any], object]
"""Takes an option's name and value, and returns the value in its standard form. Raises `InvalidInput`."""


class Rule(NamedTuple):
    """How an option is checked, and what it means for a batch.

    Attributes:
        check: Validates a value. Without it, a value only has to be of the option's type.
        asks: The option shapes the request that a row sends to the batch's first model. That implies `identity`.
        identity: Another value makes another batch.
        own_key: The key of a run has the option in a form of its own, which stored keys depend on. Any other option
            with `identity` enters the key by its name and value, and so should a new one.
        changeable: The option says how the batch runs, and can be changed after the batch was accepted.
        setting: The option configures the batch's handler or model, so it cannot apply to one that a scheduler has.
    """

    check: Check | None = None
    asks: bool = False
    identity: bool = False
    own_key: bool = False
    changeable: bool = False
    setting: bool = False

    @property
    def identifies(self) -> bool:
        """Whether another value makes another batch."""
        return self.asks or self.identity


def number(low: float, high: float) -> Check:
    """Return the check for a number from `low` to `high`."""
    return lambda field, value: seconds(field, value, low, high, what="number")


def integer(low: int, high: int) -> Check:
    """Return the check for an integer from `low` to `high`."""
    return lambda field, value: check_integer(field, value, low, high)


def one_of(*choices: str) -> Check:
    """Return the check for one of these strings."""

    def check(field: str, value: object) -> str:
        if not isinstance(value, str) or value not in choices:
            raise InvalidInput(field, f"must be one of {', '.join(choices)}, not {value!r:.80}")
        return str.__str__(value)

    return check


def text(field: str, value: object) -> str:
    """Return a string that the ledger can store. Raises `InvalidInput`."""
    if isinstance(value, str) and storable(value) != value:
        raise InvalidInput(field, "is not valid UTF-8")
    return check_text(field, checked(value, field))


def _boolean(field: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise InvalidInput(field, f"must be true or false, not {value!r:.80}")
    return value


def _template(field: str, value: object) -> str:
    # Whether it needs a placeholder depends on whether the rows have attachments.
    return Template.parse(text(field, value), field, allow_constant=True).text


def _templates(field: str, value: object) -> list[str | None]:
    given = value if isinstance(value, list | tuple) else [value]
    return [
        None if template is None or template == "" else Template.parse(text(field, template), field).text
        for template in given
    ]


def _schema(field: str, value: object) -> dict[str, Any]:
    return check_schema(field, checked(value, field))


def _params(field: str, value: object) -> dict[str, Any]:
    if has_hidden(params := check_params(field, checked(value, field))):
        raise InvalidInput(field, f"{HIDDEN} stands for a credential that was not shown; give its value")
    return params


def _column(field: str, value: object) -> str:
    if not (name := text(field, value)):
        raise InvalidInput(field, "must be the name of a column, but is empty")
    return name


class BatchOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options with their types and rules. None means not given. `BatchDefinition` says what they do."""

    hold: Annotated[bool | None, Rule(_boolean, changeable=True)] = None
    outage_timeout_s: Annotated[float | None, Rule(seconds, changeable=True)] = None
    on_stop: Annotated[OnStop | None, Rule(one_of(*get_args(OnStop)), changeable=True)] = None
    max_cost: Annotated[float | None, Rule(number(1 / BILLION, 1e9), changeable=True)] = None
    token_budget: Annotated[int | None, Rule(integer(1, 10**15), changeable=True)] = None
    provider_batch: Annotated[bool | None, Rule(_boolean, changeable=True)] = None
    finish_within_s: Annotated[float | str | None, Rule(time_limit_s, changeable=True)] = None
    prompt: Annotated[str | None, Rule(_template, asks=True, own_key=True)] = None
    system: Annotated[str | None, Rule(text, asks=True, own_key=True)] = None
    schema: Annotated[dict[str, Any] | None, Rule(_schema, asks=True, own_key=True)] = None
    fields: Annotated[list[str] | None, Rule(check_fields, asks=True, own_key=True)] = None
    labels: Annotated[list[str] | dict[str, str | None] | None, Rule(check_labels, asks=True, own_key=True)] = None
    multi_label: Annotated[bool | None, Rule(_boolean, asks=True, own_key=True)] = None
    examples: Annotated[list[Example] | None, Rule(check_examples, asks=True, own_key=True)] = None
    params: Annotated[dict[str, Any] | None, Rule(_params, asks=True, own_key=True)] = None
    then_prompt: Annotated[str | list[str | None] | None, Rule(_templates, identity=True, own_key=True)] = None
    id_column: Annotated[str | None, Rule(_column, identity=True, own_key=True)] = None
    store_columns: Annotated[bool | None, Rule(_boolean, identity=True)] = None
    cheap_model: Annotated[str | None, Rule(model_name, identity=True)] = None
    agreement: Annotated[float | None, Rule(share, identity=True)] = None
    confidence: Annotated[float | None, Rule(share, identity=True)] = None
    recall: Annotated[dict[str, float] | list[str] | str | None, Rule(shares_by_label, identity=True)] = None
    reuse: Annotated[bool | None, Rule(_boolean)] = None


class Declared(NamedTuple):
    """The type and the rule of one option."""

    type: Any
    rule: Rule


@cache
def declared(kind: type[msgspec.Struct]) -> dict[str, Declared]:
    """Return the options that the fields of a class declare. A field without a `Rule` gets the default one."""
    hints = get_type_hints(kind, include_extras=True)
    return {
        name: Declared(*get_args(hint)) if hasattr(hint, "__metadata__") else Declared(hint, Rule())
        for name, hint in hints.items()
        if name in kind.__struct_fields__
    }


OPTIONS: Final = declared(BatchOptions)
CHANGEABLE: Final = tuple(name for name, declaration in OPTIONS.items() if declaration.rule.changeable)
IDENTITY: Final = tuple(name for name, declaration in OPTIONS.items() if declaration.rule.identifies)
ASKING: Final = tuple(name for name, declaration in OPTIONS.items() if declaration.rule.asks)
_DEFAULT: Final = BatchDefinition()


def asking_except(*names: str) -> tuple[str, ...]:
    """Return the options that shape a row's request, apart from the named ones."""
    return tuple(name for name in ASKING if name not in names)


def check_options(given: Mapping[str, Any], kind: type[msgspec.Struct] = BatchOptions) -> dict[str, Any]:
    """Return the validated values of the options that `kind` declares, without those that are None.

    With `fields`, they also have the `schema` that those stand for. With `examples`, they always have `labels`.

    Raises:
        InvalidInput: a value is invalid.
    """
    options: dict[str, Any] = {
        name: _check(option(name), given[name], declaration)
        for name, declaration in declared(kind).items()
        if given.get(name) is not None
    }
    if "examples" in options:
        options["labels"] = labels_for_examples(options)
    if "fields" in options:
        options["schema"] = _fields_schema(options)
    return options


def _fields_schema(options: Mapping[str, Any]) -> dict[str, Any]:
    schema = check_schema(option("fields"), schema_of_fields(options["fields"]))
    # Options that a client has validated are validated again by its scheduler, and then have this very schema.
    if options.get("schema", schema) != schema:
        raise InvalidInput(option("fields"), "cannot be combined with " + option("schema"), code="conflict")
    if "labels" in options:
        reason = "cannot be combined with " + option("labels") + "; for a label among other fields, give "
        raise InvalidInput(option("fields"), reason + option("schema") + " an enum", code="conflict")
    return schema


def _check(field: str, value: object, how: Declared) -> object:
    if how.rule.check is not None:
        return how.rule.check(field, value)
    try:
        return msgspec.convert(value, how.type)
    except (msgspec.ValidationError, ValueError) as error:
        raise InvalidInput(field, f"{value!r:.80} is not valid: {error}") from None


def split_options(options: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the validated options of the batch as a whole, and the other options, which are those of its rows.

    Raises:
        InvalidInput: an option of the batch is invalid.
    """
    if "max_tokens" in options:
        refuse_max_tokens()
    own = check_options(options)
    of_rows = {name: value for name, value in options.items() if name not in OPTIONS}
    if "prompt" in own:
        Template.parse(own["prompt"], option("prompt"))
    for name, check in ATTEMPT_CHECKS.items():
        if of_rows.get(name) is not None:
            check(option(name), of_rows[name])
    return own, of_rows


def refuse_max_tokens() -> None:
    """Raise `InvalidInput` for the option ``max_tokens``, which could mean either of two limits."""
    per_answer = "to limit each answer, give " + option("params", ANY_VALUE, key="max_tokens")
    reason = per_answer + "; to cap the whole batch, give " + option("token_budget")
    raise InvalidInput(option("max_tokens"), reason, code="unknown_option")


def changes_of(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the validated options for a batch that exists. Raises `InvalidInput`, also for an option of its rows."""
    own, others = split_options(options)
    if fixed := (own | others).keys() - CHANGEABLE:
        reason = f"cannot be changed; valid options: {', '.join(CHANGEABLE)}"
        raise InvalidInput(option(min(fixed)), reason, code="not_changeable")
    return own


def identity_of(options: Mapping[str, Any]) -> str:
    """Return a canonical text of the options that determine each row's request, or "" if none is set.

    Two batches with the same text and the same rows make the same requests.
    """
    fixed = {name: value for name, value in options.items() if name in IDENTITY}
    return msgspec.json.encode(fixed, order="sorted").decode() if fixed else ""


def changeable_part(definition: BatchDefinition) -> BatchDefinition:
    """Return the part of a definition that says how the batch runs."""
    return BatchDefinition(**{name: getattr(definition, name) for name in CHANGEABLE})


def fixed_part(definition: BatchDefinition) -> BatchDefinition:
    """Return the part of a definition that says what the batch asks."""
    return msgspec.structs.replace(definition, **{name: getattr(_DEFAULT, name) for name in CHANGEABLE})
