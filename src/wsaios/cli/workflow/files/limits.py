"""Refuse an input from files that a run would fail on only after some of its steps have been paid for."""

from collections.abc import Mapping
from typing import Any, Final, NoReturn

import msgspec

from wsaios.definitions.workflow.definition import Definition, Step
from wsaios.definitions.workflow.limits import ARGUMENT_BYTES, MAX_BATCH_ITEMS, MAX_ITEMS, OUTPUT_BYTES, READ_BYTES
from wsaios.definitions.workflow.template import expressions_in, prepared
from wsaios.kernel.errors import ExpressionFailed, InvalidInput
from wsaios.kernel.expression import Expression, Expressions
from wsaios.kernel.message import option

MAX_BYTES: Final = OUTPUT_BYTES - READ_BYTES
"""The most that the files may have as JSON. An output can then hold them beside all the results that it may read."""
MAX_SENT_BYTES: Final = 12 << 20
"""The same for a scheduler in another process. A request to it, and a tenant's output, may have 16 MiB."""
_WAY_ROUND: Final = "split the input and run each part, or use wsaios batch run, which has no such limit"


def check_size(size_bytes: int, *, is_sent: bool) -> None:
    """Raise `InvalidInput` if rows of this size are too many. `is_sent` says that another process is the scheduler."""
    if size_bytes > (MAX_SENT_BYTES if is_sent else MAX_BYTES):
        limit = f"{MAX_BYTES >> 20} MiB"
        if is_sent:
            limit = f"{MAX_SENT_BYTES >> 20} MiB for a scheduler in another process, and {limit} otherwise"
        _refuse(f"the rows are too large: as JSON, the limit is {limit}")


def check_uses(definition: Definition, values: Mapping[str, Any], language: Expressions) -> None:
    """Evaluate the expressions that read only the input and are certain to be needed, and check their values.

    Raises:
        InvalidInput: one cannot be evaluated, or is past a limit.
    """
    context = {"input": values}
    for step in (step for step in definition.steps if not step.when):
        where = f"step {step.id!r}"
        if step.foreach and _reads_only_input(foreach := language.compile(step.foreach)):
            elements = _value(foreach, context, where)
            _check_count(step, elements)
            if not elements:
                continue
        _check_template(step.args, context, language, f"the args of {where}", ARGUMENT_BYTES)
    _check_template(definition.output, context, language, "the output", MAX_BYTES)


def _check_count(step: Step, elements: object) -> None:
    most = MAX_BATCH_ITEMS if step.batch_options else MAX_ITEMS
    if isinstance(elements, list) and len(elements) > most:
        _refuse(f"step {step.id!r} would have {len(elements):,} elements, but the limit is {most:,}")


def _check_template(template: object, context: dict[str, Any], language: Expressions, where: str, most: int) -> None:
    expressions = filter(_reads_only_input, expressions_in(prepared(template, language.compile)))
    size_bytes = sum(len(msgspec.json.encode(_value(expression, context, where))) for expression in expressions)
    if size_bytes > most:
        _refuse(f"{where} would have {size_bytes:,} bytes of input, but the limit is {most >> 20} MiB")


def _reads_only_input(expression: Expression) -> bool:
    return {reference.path[0] for reference in expression.references} == {"input"}


def _value(expression: Expression, context: dict[str, Any], where: str) -> object:
    try:
        return expression.evaluate(context)
    except ExpressionFailed as error:
        raise InvalidInput(option("input_file"), f"{where} would fail on this input: {error}") from None


def _refuse(reason: str) -> NoReturn:
    raise InvalidInput(option("input_file"), f"{reason}; {_WAY_ROUND}")
