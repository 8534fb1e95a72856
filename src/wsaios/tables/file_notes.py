"""Notes that name several files of one input."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from wsaios.kernel.message import ANY_VALUE, option

MAX_NAMED: Final = 100
"""The most files that one note names."""


def file_list(descriptions: Sequence[str], most: int = MAX_NAMED) -> str:
    """Join the descriptions of files, and count those beyond the first `most`."""
    others = len(descriptions) - most
    return ", ".join(descriptions[:most]) + (f" and {others:,} more" if others > 0 else "")


def encoding_notes(guesses: Mapping[str, tuple[str, str]]) -> Iterator[str]:
    """Yield a note for each guessed encoding. `guesses` has the encoding and a sample of the text, by file."""
    files = defaultdict[str, list[str]](list)
    for name, (encoding, sample) in guesses.items():
        files[encoding].append(f"{name!r} (as in {sample!r})")
    for encoding, descriptions in files.items():
        remedy = "save the file as UTF-8, or add " + option("encoding", ANY_VALUE)
        yield f"read as {encoding}: {file_list(descriptions)}; if that is wrong, " + remedy
