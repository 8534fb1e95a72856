"""Recognize an input file in the OpenAI Batch format."""

from pathlib import Path

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.planning.inputs.prompts import RequestLines
from wsaios.planning.inputs.rows import Row
from wsaios.planning.openai.batch_lines import InvalidLine, is_batch_line, parse_line
from wsaios.sdk.batch.output.formats import writer_for


def request_lines(first: Row, source: str, *, model_given: bool) -> RequestLines | None:
    """Return what all lines must share with the first row, or None if that is not a line of a batch file.

    Raises:
        InputError: the line is invalid, or neither it nor the command names a model.
    """
    if not is_batch_line(first.values) or not first.values.keys().isdisjoint({"prompt", "messages", "text"}):
        return None
    try:
        line = parse_line(first.values)
    except InvalidLine as error:
        raise InputError(source, first.place, f"{error.field!r} {error.reason}") from None
    if not (model_given or line.model):
        raise InputError(source, first.place, "'body.model' is missing; add it, or give --model")
    return RequestLines(line.url, None if model_given else line.model)


def refuse_options(out: str, given: dict[str, object]) -> None:
    """Raise `InvalidInput` if `out` is not JSON Lines, or if any of the flags in `given` has a value."""
    for flag, value in given.items():
        if value:
            raise InvalidInput(flag, "does not apply to a file in the OpenAI Batch format")
    if writer_for(Path(out)) is not None:
        raise InvalidInput("--out", "a file in the OpenAI Batch format gives JSON Lines; name a .jsonl file")
