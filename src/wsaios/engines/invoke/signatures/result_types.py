"""What type checkers can know about the result of a task.

A caller receives the JSON form of a result. That has the function's return type only if the type is one of JSON's own,
so a dataclass or a pydantic model, which arrives as a dict, matches none of these aliases.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Any, Protocol


class _JsonList(Protocol):
    """A list of JSON values. `list` itself is invariant, and `Sequence` would also match tuples and bytes."""

    def __iter__(self) -> Iterator[JsonValue]: ...

    def sort(self, *, key: Callable[[Any], Any]) -> None: ...

    def reverse(self) -> None: ...


type JsonValue = NonListJson | _JsonList
type NonListJson = str | int | float | Mapping[str, JsonValue] | None
"""A function that returns one of these is not batched."""
type Returns[T] = Awaitable[T] | T
Arguments = Mapping[str, object] | None
Rows = Iterable[Mapping[str, object]]
NameOrFunction = str | Callable[..., Any]


class _MayBeBatched(Protocol):
    def __call__(self, rows: list[Any], /, *args: Any, **kwargs: Any) -> Returns[list[Any]]: ...


class _MayBeBatchedAfterContext(Protocol):
    def __call__(self, context: Any, rows: list[Any], /, *args: Any, **kwargs: Any) -> Returns[list[Any]]: ...


type MayBeBatched = _MayBeBatched | _MayBeBatchedAfterContext
"""A function from a list to a list. If it is batched, a task's result is only one item of that list."""
