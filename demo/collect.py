"""Write the public functions, classes and methods of this Python's standard library to a CSV file: name,text."""

import bisect
import contextlib
import csv
import importlib
import inspect
import io
import os
import pkgutil
import re
import sys
import warnings
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

from wsaios.inference.minilm import MiniLm
from wsaios.inference.weights import minilm_folder

MAX_TOKENS = 64  # model tokens, including the start and end markers

SKIPPED = frozenset(
    # Importing these opens a browser or a window, prints, changes the terminal or runs tests.
    {"antigravity", "idlelib", "readline", "rlcompleter", "test", "this", "tkinter", "turtle", "turtledemo"}
    # Replaced by installers, or bundled for them.
    | {"distutils", "ensurepip", "lib2to3"}
    # Implementation modules whose contents are listed under their public names.
    | {"genericpath", "nt", "ntpath", "posix", "posixpath", "sre_compile", "sre_constants", "sre_parse"}
    # Codecs, data and examples.
    | {"encodings", "pydoc_data", "xxlimited", "xxlimited_35", "xxsubtype"}
)
SKIPPED_PARTS = frozenset(("test", "tests"))

SIGNATURE = re.compile(r"[\w.]+\s*\(.*\)(\s*[-=]+>\s*\S.{0,30})?\.?", re.DOTALL)
ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+")


@dataclass(frozen=True, slots=True)
class Candidate:
    """An object under one of its names. The name with the smallest `rank` is the conventional one."""

    rank: tuple[bool, int, bool, str]
    name: str
    thing: object


def collect(clip: Callable[[str], str]) -> list[tuple[str, str]]:
    """Return (name, text) for every public object with a prose docstring, sorted by name and without duplicates.

    The result is deterministic for one Python installation. `clip` truncates a text to the model's input length.
    """
    named = _named(candidate for place, module in _modules() for candidate in _public(place, module))
    texts: dict[str, str] = {}
    for name, thing in sorted(named, key=lambda item: (item[0].count("."), item[0])):
        text = clip(first_prose(_docstring(thing)))
        if text:
            texts.setdefault(text, name)
    return sorted((name, text) for text, name in texts.items())


def first_prose(docstring: str) -> str:
    """Return the first paragraph as one line, skipping bare signatures and single words, or "" if there is none."""
    for paragraph in re.split(r"\n\s*\n", inspect.cleandoc(docstring)):
        text = ADDRESS.sub("", " ".join(paragraph.split()))
        if " " in text and not SIGNATURE.fullmatch(text):
            return text
    return ""


def model_clip(max_tokens: int) -> Callable[[str], str]:
    """Return a function that truncates a text at a word boundary to at most `max_tokens` model tokens."""
    model = MiniLm(minilm_folder(), max_tokens + 1)

    def too_long(text: str) -> bool:
        return len(model.token_ids(text)) > max_tokens

    def clip(text: str) -> str:
        if not too_long(text):
            return text
        ends = [0, *(word.end() for word in re.finditer(r"\S+", text))]
        first_too_long = bisect.bisect_left(ends, True, key=lambda end: too_long(text[:end]))  # noqa: FBT003  # a value
        return text[: ends[first_too_long - 1]]

    return clip


def write(path: Path, rows: list[tuple[str, str]]) -> None:
    """Write the rows atomically as CSV with the header name,text."""
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_suffix(".part")
    with partial.open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(("name", "text"))
        writer.writerows(rows)
        file.flush()
        os.fsync(file.fileno())
    partial.replace(path)


def _modules() -> Iterator[tuple[str, ModuleType]]:
    yield "os.path", os.path
    for name in sorted(sys.stdlib_module_names - SKIPPED):
        yield from _walk(name)


def _walk(name: str) -> Iterator[tuple[str, ModuleType]]:
    last = name.rpartition(".")[2]
    if last.startswith("_") or last in SKIPPED_PARTS:
        return
    try:
        with warnings.catch_warnings(action="ignore"), contextlib.redirect_stdout(io.StringIO()):
            module = importlib.import_module(name)
    except Exception, SystemExit:  # noqa: BLE001  # skip any module that cannot be imported here
        return
    yield name, module
    for part in sorted(info.name for info in pkgutil.iter_modules(getattr(module, "__path__", ()))):
        yield from _walk(f"{name}.{part}")


def _public(place: str, module: ModuleType) -> Iterator[Candidate]:
    listed = getattr(module, "__all__", None)
    for name in sorted(set(vars(module) if listed is None else listed)):
        with warnings.catch_warnings(action="ignore"):  # some names are deprecated
            thing = getattr(module, name, None)
        own = getattr(thing, "__module__", None) == module.__name__
        if name.startswith("_") or not (listed or own) or not (inspect.isclass(thing) or inspect.isroutine(thing)):
            continue
        rank = (listed is None and module.__name__ != "builtins", place.count("."), not own, f"{place}.{name}")
        yield Candidate(rank, f"{place}.{name}", thing)


def _named(candidates: Iterator[Candidate]) -> Iterator[tuple[str, object]]:
    best: dict[int, Candidate] = {}
    for candidate in candidates:
        known = best.get(id(candidate.thing))
        if known is None or candidate.rank < known.rank:
            best[id(candidate.thing)] = candidate
    for candidate in best.values():
        yield candidate.name, candidate.thing
        if inspect.isclass(candidate.thing):
            for name, member in vars(candidate.thing).items():
                if not name.startswith("_") and inspect.isroutine(member):
                    yield f"{candidate.name}.{name}", member


def _docstring(thing: object) -> str:
    text = getattr(thing, "__doc__", None)
    return text if isinstance(text, str) else ""


if __name__ == "__main__":
    write(Path(sys.argv[1]), collect(model_clip(MAX_TOKENS)))
