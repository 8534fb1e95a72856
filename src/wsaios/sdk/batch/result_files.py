"""Write the results file and the errors file of a batch, each atomically."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.states import State
from wsaios.kernel.task import Outcome
from wsaios.ports.failpoints import Failpoint
from wsaios.sdk.batch.input_file import is_text

_BUFFER_BYTES: Final = 1 << 20
_OTHER_KINDS: Final = (".csv", ".tsv", ".json")
_SUCCEEDED: Final = int(State.SUCCEEDED)
_encode: Final = msgspec.json.Encoder().encode
RowId = str | int


class Paths(msgspec.Struct, frozen=True):
    """The paths of the results file and of the errors file next to it."""

    results: Path
    errors: Path

    @classmethod
    def of(cls, out: str) -> "Paths":
        """Return the absolute paths for ``--out``, following symlinks.

        Raises:
            InvalidInput: the file cannot be created there, or its extension suggests another format.
        """
        results = Path(os.path.realpath(out))
        if not out or out.endswith(os.sep) or results.is_dir():
            raise InvalidInput("--out", f"{out!r} is a folder; name a file in it, such as results.jsonl")
        if not results.parent.is_dir():
            raise InvalidInput("--out", f"there is no folder {results.parent}; create it, or name another")
        if results.exists() and not results.is_file():
            raise InvalidInput("--out", f"{out} is not a regular file, so it cannot be replaced atomically")
        if results.suffix.lower() in _OTHER_KINDS:
            reason = f"results are JSON lines, an object for each row: call it {results.stem}.jsonl, not {results.name}"
            raise InvalidInput("--out", reason)
        if not os.access(results.parent, os.W_OK):
            raise InvalidInput("--out", f"the folder {results.parent} cannot be written")
        if not is_text(str(results)):
            raise InvalidInput("--out", f"{str(results)!a} is not UTF-8; name another")
        return cls(results, errors_beside(results))

    def existing(self) -> list[Path]:
        """Return those of the two paths that exist."""
        return [path for path in (self.results, self.errors) if path.exists()]


class ResultFiles:
    """Writes row outcomes, in input order, to temporary files, which `install` moves into place.

    `stages` are the handlers that a row passes through. If there are several, an error names the one that failed.
    """

    def __init__(self, paths: Paths, stages: Sequence[str], results: BinaryIO, errors: BinaryIO) -> None:
        self._paths = paths
        self._stages = stages
        self._results = results
        self._errors = errors
        self._failed = False

    def add(self, number: int, row_id: RowId, outcome: Outcome, result: bytes) -> None:
        """Write the outcome of data row `number` (counted from 1)."""
        if outcome.state == _SUCCEEDED:
            self._results.write(b'{"id":%b,"result":%b}\n' % (_encode(row_id), result))
            return
        failure, word = outcome.failure, State(outcome.state).word
        kind = failure.kind if failure is not None else word.capitalize()
        message = failure.message if failure is not None else outcome.body.reason or word
        error = {"id": row_id, "row": number, "type": kind, "message": message}
        if len(self._stages) > 1:
            error["handler"] = self._stages[-1 - len(outcome.body.then)]
        self._errors.write(_encode(error) + b"\n")
        self._failed = True

    def sync(self) -> None:
        """Flush the temporary files to disk."""
        for file in (self._results, self._errors):
            file.flush()
            os.fsync(file.fileno())

    def differ(self) -> bool:
        """Return whether the existing output files differ from the temporary ones."""
        return not (_equal(self._paths.results, temp_path(self._paths.results)) and self._errors_equal())

    def install(self, failpoint: Failpoint) -> None:
        """Move both files into place, errors first, so that results never exist without their errors."""
        if self._failed:
            _replace(self._paths.errors, failpoint)
        else:
            self._paths.errors.unlink(missing_ok=True)
        _replace(self._paths.results, failpoint)
        folder = os.open(self._paths.results.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)

    def _errors_equal(self) -> bool:
        if self._failed:
            return _equal(self._paths.errors, temp_path(self._paths.errors))
        return not self._paths.errors.exists()


@contextmanager
def result_files(paths: Paths, stages: Sequence[str], rerun_suffix: str = "") -> Iterator[ResultFiles]:
    """Open the temporary output files, and delete on exit those that were not installed.

    `rerun_suffix` is appended to the "run the same command again" hint of an error.

    Raises:
        InvalidInput: the disk is full or the folder cannot be written.
    """
    try:
        with (
            temp_path(paths.results).open("wb", buffering=_BUFFER_BYTES) as results,
            temp_path(paths.errors).open("wb", buffering=_BUFFER_BYTES) as errors,
        ):
            yield ResultFiles(paths, stages, results, errors)
    except OSError as error:
        hint = f"nothing is lost, run the same command again{rerun_suffix}"
        reason = f"{paths.results} cannot be written: {error.strerror or error}; {hint}"
        raise InvalidInput("--out", reason) from error
    finally:
        for path in (paths.results, paths.errors):
            with suppress(OSError):
                temp_path(path).unlink(missing_ok=True)


def errors_beside(results: Path) -> Path:
    """Return the path of the errors file for a results file."""
    return results.with_name(f"{results.stem}.errors{results.suffix}")


def temp_path(path: Path) -> Path:
    """Return the hidden temporary file, in the same folder, that is renamed to `path` when complete."""
    return path.with_name(f".{path.name}.tmp")


def _replace(path: Path, failpoint: Failpoint) -> None:
    failpoint("batch.before_rename")
    temp_path(path).replace(path)
    failpoint("batch.after_rename")


def _equal(path: Path, other: Path) -> bool:
    try:
        if path.stat().st_size != other.stat().st_size:
            return False
        with path.open("rb") as one, other.open("rb") as two:
            while piece := one.read(_BUFFER_BYTES):
                if piece != two.read(_BUFFER_BYTES):
                    return False
    except FileNotFoundError:
        return False
    return True
