"""Open what a user has named as the input of a batch."""

import os
import shutil
import tempfile
import weakref
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from pathlib import Path

from wsaios.kernel.errors import InputError
from wsaios.tables.content import Content
from wsaios.tables.documents.reading import DOCUMENT_SUFFIXES, MAIL_SUFFIX, suffix_of
from wsaios.tables.files.addresses import download, is_address, without_credentials
from wsaios.tables.files.file_set import FileSet
from wsaios.tables.files.listing import WILDCARD, Listing
from wsaios.tables.input_file import STANDARD_INPUT, InputFile, is_text
from wsaios.tables.joined import label_of_parts
from wsaios.tables.options import DETECT, TableOptions
from wsaios.tables.source import Source

Named = str | tuple[str, ...]
"""One or several files, folders, patterns or addresses."""


class NamedInput(tuple[str, ...]):
    """Names from a command line, which unlike a program's list can be nothing else."""

    __slots__ = ()


def names_of(named: Named) -> tuple[str, ...]:
    """Return the names one by one."""
    return (named,) if isinstance(named, str) else named


def label_of(named: Named) -> str:
    """Return the input's name for messages, which has no credentials."""
    return label_of_parts([without_credentials(name) for name in names_of(named)])


def named_in(data: object) -> Named | None:
    """Return the names that a Python program has given, or None if `data` is rows."""
    if isinstance(data, NamedInput):
        return tuple(data)
    if isinstance(data, str | os.PathLike):
        return os.fsdecode(data)
    if not (isinstance(data, list | tuple) and data and all(isinstance(path, str | os.PathLike) for path in data)):
        return None
    # A list of texts gets the error that says how to give rows.
    names = tuple(map(os.fsdecode, data))
    is_named = isinstance(data[0], os.PathLike) or is_address(names[0]) or os.path.lexists(names[0])
    return names if is_named or ("*" in names[0] and suffix_of(names[0])) else None


def open_source(named: Named, options: TableOptions = DETECT, outputs: Collection[Path] = ()) -> Source:
    """Return the source that a user has named. Among several files, the real paths `outputs` are left out.

    Raises:
        InputError: it cannot be read.
        MissingExtra: an address needs a library that is not installed.
    """
    names = names_of(named)
    label = label_of(named)
    options = options.checked()
    if any(map(is_address, names)):
        return _downloaded(names, label, options)
    if names == (STANDARD_INPUT,) or (len(names) == 1 and _is_one_table(names[0], options)):
        return InputFile(names[0])
    listing = Listing(names, outputs)
    # A shell expands a pattern to other names once a file is added, and they are still the same input.
    path = Path(names[0]).absolute() if len(names) == 1 else listing.root
    if not is_text(str(path)):
        raise InputError(ascii(label), "", "the name of the folder is not UTF-8; rename it")
    return FileSet(label, path, listing, options)


def _is_one_table(name: str, options: TableOptions) -> bool:
    if os.path.isdir(name) or (WILDCARD.search(name) and not os.path.lexists(name)):  # noqa: PTH112 - for any name
        return False
    if options.format is None and options.delimiter is None and options.header_line is None:
        return suffix_of(name) not in (DOCUMENT_SUFFIXES | {MAIL_SUFFIX}) - {".txt"}
    return options.format != "documents"


def _downloaded(addresses: Sequence[str], label: str, options: TableOptions) -> Source:
    if not all(map(is_address, addresses)):
        raise InputError(label, "", "give either addresses or local files, not both")
    if len(set(map(without_credentials, addresses))) < len(set(addresses)):
        raise InputError(label, "", "two addresses differ only in their queries; download the files first")
    folder = Path(tempfile.mkdtemp(prefix="wsaios-"))
    path = Path(without_credentials(addresses[0]))
    opened = ExitStack()
    try:
        copies = [str(download(address, folder)) for address in addresses]
        if len(copies) == 1 and _is_one_table(copies[0], options):
            stream = opened.enter_context(Path(copies[0]).open("rb"))  # noqa: SIM115 - closed with the source
            source = Source(label, path, Content(stream, label))
            # POSIX can delete a file that is open, so that even a kill leaves nothing behind.
            shutil.rmtree(folder, ignore_errors=True)
        else:
            source = FileSet(label, path, Listing(copies), options)
    except BaseException:
        _remove(folder, opened)
        raise
    weakref.finalize(source, _remove, folder, opened)
    if not source.size_bytes:
        raise InputError(label, "", "the file is empty")
    source.can_reopen = False
    return source


def _remove(folder: Path, opened: ExitStack) -> None:
    opened.close()
    shutil.rmtree(folder, ignore_errors=True)
