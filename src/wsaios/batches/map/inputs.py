"""Recognize the kind of input that `map` was given."""

import sys
from collections.abc import Iterable, Mapping
from typing import Final

from wsaios.batches.map.frames import DictRows, Frame, PandasFrame
from wsaios.definitions.batch_definitions import no_effect
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.options import TableOptions

_KINDS: Final = "a pandas or Polars DataFrame, an Arrow table, a list of dicts, or the path of a file"


def refuse_file_options(reading: TableOptions) -> None:
    """Raise `InvalidInput` for an option that cannot apply to rows in memory."""
    for name in reading.checked().only_for_files():
        exception = ", except for the value blank" if name in {"skip", "include"} else ""
        raise no_effect(name, f"applies only to a file{exception}")


def frame_of(data: object, field: str = "data") -> Frame:
    """Return the frame for what the user gave as the argument `field`.

    Raises:
        InvalidInput: it is of another kind.
    """
    pandas = sys.modules.get("pandas")
    if pandas is not None and isinstance(data, pandas.DataFrame):
        return PandasFrame(data)
    if not isinstance(data, list | tuple):
        from wsaios.batches.map.arrow_frames import arrow_frame  # noqa: PLC0415  # imports narwhals

        if (frame := arrow_frame(data)) is not None:
            return frame
    if hasattr(data, "to_frame"):
        raise InvalidInput(field, f"must be {_KINDS}; for a Series, call to_frame() first")
    if isinstance(data, Mapping | bytes) or not isinstance(data, Iterable):
        raise InvalidInput(field, f"must be {_KINDS}, not {type(data).__name__}")
    return DictRows(data)
