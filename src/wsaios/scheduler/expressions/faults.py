"""Translate the CEL library's errors into messages that say what to change."""

import re
from collections.abc import Sequence
from typing import Final

from wsaios.kernel.errors import InvalidExpression
from wsaios.kernel.expression import Reference

_FAULT: Final = re.compile(r"ERROR: <input>:(\d+):(\d+): (.*)")
_UNKNOWN: Final = re.compile(r"Undefined variable or function: '([^']*)'")
_UNEXPECTED: Final = re.compile(r"(?:mismatched|extraneous) input '(.*?)' expecting", re.DOTALL)
_NO_ALTERNATIVE: Final = re.compile(r"no viable alternative at input '(.*)'", re.DOTALL)
_BAD_TOKEN: Final = re.compile(r"token recognition error at: '(.*)'", re.DOTALL)
_MISSING: Final = re.compile(r"missing '(.*?)' at '(.*)'", re.DOTALL)
_PYTHON_ERROR: Final = re.compile(r"Python function call failed: \w+: (.*)\. Check function", re.DOTALL)
_END: Final = "<EOF>"
_TYPE_MISMATCH: Final = "the types do not match; nothing is converted implicitly, so use int(), double() or string()"


def fault_of(source: str, message: str) -> InvalidExpression:
    """Return the first syntax error in the message with which the library rejected `source`."""
    message = message.removeprefix(f"Failed to parse expression '{source}': ")
    faults = [(int(line), int(column), text) for line, column, text in _FAULT.findall(message)]
    if not faults:
        return InvalidExpression(source, "it is not a valid expression")
    # The parser lists the constructs that it could not finish before the error that stopped it.
    specific = [(line, column, text) for line, column, text in faults if not text.startswith(("Incomplete", "No `"))]
    line, column, text = (specific or faults)[0]
    lines = source.split("\n")
    position = sum(len(earlier) + 1 for earlier in lines[: line - 1]) + column - 1
    reason, name = _reason_and_name(text.removeprefix("Syntax error: "))
    return InvalidExpression(source, reason, min(position, len(source)), name)


def reason_of(error: Exception, references: Sequence[Reference]) -> str:
    """Return the reason why the evaluation of a compiled expression failed."""
    text = str(error)
    if isinstance(error, KeyError):
        key = error.args[0] if error.args else ""
        paths = (reference.path for reference in references if key in reference.path[1:])
        parent = next((".".join(path[: path.index(key, 1)]) for path in paths), "")
        return f"there is no {key!r}" + (f" in {parent}" if parent else "")
    if python_error := _PYTHON_ERROR.search(text):
        return python_error[1]
    unknown = _UNKNOWN.search(text)
    if unknown is None:
        text = " ".join(text.split()).removesuffix(".").removesuffix(" Check function arguments and their types")
        return _TYPE_MISMATCH if text.startswith("No such overload") else text[:1].lower() + text[1:].removesuffix(".")
    if any(unknown[1] == reference.path[0] for reference in references):
        return f"there is no {unknown[1]!r} here"
    return f"{unknown[1]!r} does not take a value of this type; convert it first, or test its type()"


def _reason_and_name(text: str) -> tuple[str, str]:
    """Return a syntax error's reason in plain words, and the token that it is about, or ""."""
    unexpected = _UNEXPECTED.search(text) or _NO_ALTERNATIVE.search(text)
    if unexpected is not None:
        name = unexpected[1]
        return ("it ends too early", "") if name == _END else (f"{name!r} is not expected here", name)
    token = _BAD_TOKEN.search(text)
    if token is not None:
        is_string = token[1][:1] in {"'", '"'}
        return "this string has no closing quote" if is_string else f"{token[1]!r} is not valid in CEL", token[1]
    missing = _MISSING.search(text)
    if missing is not None:
        return f"{missing[1]!r} is missing", missing[1]
    if "Recursion limit" in text:
        return "it is nested too deeply", ""
    return text, text.removeprefix("reserved identifier: ") if text.startswith("reserved") else ""
