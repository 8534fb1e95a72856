"""Store the exception of a step, raise it again, and find the steps whose exceptions a function did not catch."""

import importlib
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from wsaios.engines.invoke.failures import failure_of
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.durable import StepError

E = TypeVar("E", bound=BaseException)
_ORIGIN: Final = "__wsaios_step__"
_WRITER: Final = JsonWriter(64_000)
_MAIN: Final = frozenset({"__main__", "__mp_main__"})


class Origin(NamedTuple):
    """Where an exception of a step comes from.

    Attributes:
        steps: If the function does not catch it, those of these steps that have failed run again.
        final: Another attempt of the task would not help.
        handled: The function ran another step after it got the exception.
    """

    task: int
    steps: Collection[str]
    final: bool
    handled: bool = False


class _Stored(msgspec.Struct, array_like=True):
    """An exception. `classes` has the (module, qualified name) of its class and then of each base class."""

    classes: list[tuple[str, str]]
    args: list[Any]
    attributes: dict[str, Any]
    members: "list[_Stored]"
    numbers: dict[str, dict[str, Any]] = {}
    """The public numbers of the attributes that are stored as text, such as the `status_code` of a `response`."""


class _Text(str):  # noqa: SLOT000  # it takes attributes
    """Stands for an object that was not JSON."""


def from_step(error: E, origin: Origin) -> E:
    """Mark an exception with the step that raised it, and return it. An enclosing step adds itself."""
    vars(error)[_ORIGIN] = (*vars(error).get(_ORIGIN, ()), origin)
    return error


def origins(error: BaseException, task: int) -> list[Origin]:
    """Return the steps of a task that raised this exception, its cause or a member of its group.

    An exception that the function only replaced with another counts as a cause, also without ``raise ... from``.
    """
    found: list[Origin] = []
    seen, left = set(), [error]
    while left:
        each = left.pop()
        if id(each) not in seen:
            seen.add(id(each))
            found += [origin for origin in vars(each).get(_ORIGIN, ()) if origin.task == task]
            left += [each.__cause__] if each.__cause__ is not None else []
            left += each.exceptions if isinstance(each, BaseExceptionGroup) else ()
            left += [each.__context__] if each.__context__ is not None and not _handled(each.__context__) else []
    return found


def _handled(error: BaseException) -> bool:
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    return any(origin.handled for origin in vars(error).get(_ORIGIN, ())) or any(map(_handled, members))


def stored(error: Exception) -> StepError:
    """Return what to store of an exception. Arguments and attributes that are not JSON are stored as text."""
    failure = failure_of(error)
    return StepError(failure.kind, failure.message, failure.traceback, exception=msgspec.json.encode(_stored(error)))


def revived(error: StepError) -> Exception:
    """Return a stored exception as its own class or, if the code no longer has that, as its nearest base class."""
    return _revived(msgspec.json.decode(error.exception, type=_Stored))


def _stored(error: BaseException) -> _Stored:
    classes = [(kind.__module__, kind.__qualname__) for kind in type(error).__mro__ if issubclass(kind, Exception)]
    attributes = {name: _plain(value) for name, value in vars(error).items() if name != _ORIGIN}
    if isinstance(error, ExceptionGroup):
        return _Stored(classes, [error.message], attributes, [_stored(each) for each in error.exceptions])
    if isinstance(error, OSError):
        known = {name: getattr(error, name) for name in ("errno", "strerror", "filename")}
        attributes |= {name: _plain(value) for name, value in known.items() if value is not None}
    numbers = {name: _numbers(vars(error).get(name)) for name, value in attributes.items() if isinstance(value, str)}
    return _Stored(classes, [_plain(each) for each in error.args], attributes, [], numbers)


def _numbers(value: object) -> dict[str, Any]:
    """Return an object's public numbers. Its strings are left out, because they may be credentials."""
    fields = getattr(value, "__dict__", {})
    return {name: _plain(each) for name, each in fields.items() if isinstance(each, int | float) and name[:1] != "_"}


def _with_numbers(value: Any, numbers: dict[str, Any] | None) -> Any:
    if numbers:
        vars(value := _Text(value)).update(numbers)
    return value


def _plain(value: object) -> object:
    data = _WRITER.write(value)
    if isinstance(data, bytes):
        return msgspec.Raw(data)
    with suppress(Exception):
        return str(value)[:2000].encode(errors="replace").decode()
    return None


def _revived(was: _Stored) -> Exception:
    for module, name in was.classes:
        # A class may refuse to be created like this, and then its base class is the best there is.
        with suppress(Exception):
            error = _blank(_class_named(module, name), was)
            for attribute, value in was.attributes.items():
                with suppress(Exception):
                    object.__setattr__(error, attribute, _with_numbers(value, was.numbers.get(attribute)))
            return error
    return Exception(*was.args)


def _blank(kind: Any, was: _Stored) -> Exception:
    """Create an exception without its constructor, whose parameters are unknown."""
    error: Exception
    if was.members:
        error = kind.__new__(kind, was.args[0], [_revived(each) for each in was.members])
    elif hasattr(kind, "from_exception_data"):
        # The only way to create pydantic's ValidationError.
        error = kind.from_exception_data(kind.__name__, [])
    else:
        error = kind.__new__(kind)
        error.args = tuple(was.args)
    return error


def _class_named(module: str, name: str) -> type[Exception]:
    """Find a class by its names. One that is defined inside a function is found among the classes that exist."""
    with suppress(ImportError, AttributeError):
        found: Any = importlib.import_module("__main__" if module in _MAIN else module)
        for part in name.split("."):
            found = getattr(found, part)
        if isinstance(found, type) and issubclass(found, Exception):
            return found
    return [
        kind
        for kind in _subclasses(Exception)
        if kind.__qualname__ == name and (kind.__module__ == module or module in _MAIN)
    ][-1]


def _subclasses(kind: type[Exception]) -> Iterator[type[Exception]]:
    for each in type.__subclasses__(kind):
        yield each
        yield from _subclasses(each)
