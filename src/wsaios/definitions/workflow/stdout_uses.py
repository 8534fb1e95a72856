"""Find where a definition uses the output of its commands.

A long output is passed on whole only to a template that is exactly ``${steps.ID.result.stdout}``. After a command with
`foreach`, ``${steps.ID.result[index].stdout}`` counts too, and so does ``${item.stdout}`` over that step's results. The
elements share 16 MiB equally, or may have 32 MiB together if a cut output would fail the run.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from wsaios.definitions.workflow.definition import Step
from wsaios.kernel.expression import Expression
from wsaios.kernel.tasks.task import MODEL
from wsaios.kernel.workflows.run import WHOLE

_QUOTED_KEY: Final = re.compile(r"""\[["']([\w-]+)["']\]""")
_RESULT: Final = re.compile(r"steps\.([\w-]+)\.result")
_STDOUT: Final = re.compile(_RESULT.pattern + r"(?:\[(index|\d+)\])?\.stdout")
_COUNT_OF_RESULTS: Final = re.compile(rf"size\({_RESULT.pattern}\)")
_WHOLE_RESULT: Final = re.compile(r"^steps\.[\w-]+$|\b(?:result(?:\[\w+\])?|item)(?![\w.\[!=])")
ArgumentPath = tuple[str | int, ...]


class DirectUse(NamedTuple):
    """A `stdin` or a handler's argument that is exactly the `stdout` of another step.

    Attributes:
        path: The keys that lead to it in the arguments of its task.
        source: Its expression.
        step: The id of the other step.
        item: The element of the other step, `WHOLE` if it has none, or None for the one with the reader's own index.
    """

    path: ArgumentPath
    source: str
    step: str
    item: int | None


def direct_uses(step: Step) -> Iterator[DirectUse]:
    """Yield the places in a step that get all of a command's standard output."""
    if step.command:
        arguments = {"stdin": step.stdin}
    elif step.handler and not step.handler.startswith(MODEL):
        arguments = step.args
    else:
        return
    for path, source in _single_expressions((), arguments):
        dotted = _dotted(source)
        if match := _STDOUT.fullmatch(dotted):
            item = None if match[2] == "index" else int(match[2] or WHOLE)
            yield DirectUse(path, source, match[1], item)
        elif dotted == "item.stdout" and (listed := step_of_result(step.foreach)):
            yield DirectUse(path, source, listed, None)


def step_of_result(source: str) -> str | None:
    """Return the id of the step whose result an expression is, or None if it is anything else."""
    match = _RESULT.fullmatch(_dotted(source))
    return match[1] if match else None


def sources_reading(
    step_id: str, field: str, expressions: Sequence[Expression], foreach: str, *, or_whole: bool = False
) -> list[str]:
    """Return the sources of the expressions that read a field of a command's result, also as the `item` of `foreach`.

    With `or_whole`, those that pass on a whole result count too.
    """
    result = ("steps", step_id, "result")
    lists = (expression for expression in expressions if expression.source == foreach)
    items_are_results = ".map(" not in _dotted(foreach) and any(
        reference.path == result for expression in lists for reference in expression.references
    )
    sources = []
    for expression in expressions:
        paths = {reference.path for reference in expression.references}
        if items_are_results:
            paths |= {(*result, *path[1:]) for path in paths if path[0] == "item"}
        # A path ends at a subscript or a macro, so only the text shows what is read after that.
        dotted = _COUNT_OF_RESULTS.sub("", _dotted(expression.source))
        has_field = f".{field}" in dotted or (or_whole and _WHOLE_RESULT.search(dotted))
        if any(path[:4] == (*result, field) or (has_field and path in {result, result[:2]}) for path in paths):
            sources.append(expression.source)
    return sources


def _single_expressions(path: ArgumentPath, value: Any) -> Iterator[tuple[ArgumentPath, str]]:
    if isinstance(value, str) and value.startswith("${") and value.endswith("}"):
        yield path, value[2:-1].strip()
    elif isinstance(value, dict | list):
        for key, member in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _single_expressions((*path, key), member)


def _dotted(source: str) -> str:
    """Return an expression without white space, and with ``.key`` in place of ``["key"]``."""
    return _QUOTED_KEY.sub(r".\1", "".join(source.split()))
