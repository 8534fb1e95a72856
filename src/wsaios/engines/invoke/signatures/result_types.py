"""What type checkers can know about the result of a task.

A caller receives the JSON form of a result. That has the function's return type only if the type is one of JSON's own,
so a dataclass or a pydantic model, which arrives as a dict, matches none of these aliases.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, TypeVar


class _JsonList(Protocol):
    """A list of JSON values. `list` itself is invariant, and `Sequence` would also match tuples and bytes."""

    def __iter__(self) -> Iterator["_Json"]: ...

    def sort(self, *, key: Callable[[Any], Any]) -> None: ...

    def reverse(self) -> None: ...


_JsonItem: TypeAlias = "str | int | float | Mapping[str, _Json] | None"
_Json: TypeAlias = "_JsonItem | _JsonList"
Json = TypeVar("Json", bound="_Json")
JsonItem = TypeVar("JsonItem", bound="_JsonItem")
"""A JSON type other than a list. A function that returns one is not batched."""
_T = TypeVar("_T")
Returns: TypeAlias = Awaitable[_T] | _T
Arguments: TypeAlias = Mapping[str, object] | None
Rows: TypeAlias = Iterable[Mapping[str, object]]
NameOrFunction: TypeAlias = str | Callable[..., Any]


class _MayBeBatched(Protocol):
    def __call__(self, rows: list[Any], /, *args: Any, **kwargs: Any) -> Returns[list[Any]]: ...


class _MayBeBatchedAfterContext(Protocol):
    def __call__(self, context: Any, rows: list[Any], /, *args: Any, **kwargs: Any) -> Returns[list[Any]]: ...


MayBeBatched: TypeAlias = _MayBeBatched | _MayBeBatchedAfterContext
"""A function from a list to a list. If it is batched, a task's result is only one item of that list."""

if TYPE_CHECKING:
    import typing_extensions

    # With the default, a plain `Task` is still a complete annotation. `typing` has defaults only from Python 3.13.
    Result_co = typing_extensions.TypeVar("Result_co", covariant=True, default=Any)
else:
    Result_co = TypeVar("Result_co", covariant=True)
