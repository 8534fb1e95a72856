"""The answer with which a person has rejected what a durable function showed."""

from typing import Any


class Rejection(dict[str, Any]):
    """The data of an event whose ``approved`` is false. Unlike a plain dict, it doesn't pass ``if answer:``.

    It has to be a `dict`, like an approval. Otherwise ``if isinstance(answer, dict) and not answer["approved"]`` would
    miss it, and the function would go on to pay. The price is that `json.dump`, unlike `json.dumps`, takes it as empty.
    """

    def __bool__(self) -> bool:
        return self.get("approved") is not False

    def __repr__(self) -> str:
        # With the inherited method, `pprint` and `rich` would print it as empty.
        return repr(dict(self))

    def __or__(self, other: Any) -> Any:
        return Rejection(dict(self) | other)

    def copy(self) -> Rejection:
        """Return a copy that is false too."""
        return Rejection(self)
