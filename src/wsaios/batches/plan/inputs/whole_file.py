"""Say how to send a file as one text, where it is read as rows only because no format was given."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import PurePath
from typing import Final

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.kernel.errors import InputError
from wsaios.kernel.message import option
from wsaios.tables.compression import COMPRESSED_SUFFIXES
from wsaios.tables.detection import SUFFIXES
from wsaios.tables.files.file_set import FileSet
from wsaios.tables.files.opening import names_of
from wsaios.tables.input_file import STANDARD_INPUT
from wsaios.tables.source import InputTable, Source

_ADVICE: Final = "to send the whole file as one text, add " + option("format", "documents")


@contextmanager
def advising_whole_file(
    request: BatchRequest, file: Source, table: InputTable, note: Callable[[str], None], *, is_named: bool
) -> Iterator[None]:
    """Add the advice to the block's refusal of the file's rows, or note it if `split` would apply to each line.

    `is_named` is false for an upload and for a program's own rows, which cannot be read as documents.
    """
    applies = is_named and _may_be_one_text(request, file, table)
    try:
        yield
    except InputError as error:
        if applies and error.source == file.name:
            raise InputError(error.source, error.where, error.reason + "; " + _ADVICE) from error
        raise
    if applies and request.split is not None and table.kind == "text":
        note("each line gets its own call, also with " + option("split") + "; " + _ADVICE)


def _may_be_one_text(request: BatchRequest, file: Source, table: InputTable) -> bool:
    if request.model is None or request.reading.format is not None or request.reading.delimiter is not None:
        return False
    if STANDARD_INPUT in names_of(request.source) or isinstance(file, FileSet) or table.kind in {"xlsx", "parquet"}:
        return False
    suffix = PurePath(file.name).suffix.lower()
    return suffix == ".txt" or suffix not in {*SUFFIXES, *COMPRESSED_SUFFIXES}
