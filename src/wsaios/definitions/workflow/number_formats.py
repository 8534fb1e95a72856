"""Find the texts that a workflow's prompts get for the numbers of a workbook's row, such as 7.5% for 0.075."""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

import msgspec

from wsaios.definitions.workflow.inputs import ShownTexts


class NumberFormats:
    """The `shown` texts of the rows in a run's `inputs`."""

    def __init__(self, inputs: Mapping[str, Any], shown: ShownTexts) -> None:
        self._inputs = inputs
        self._shown = shown

    def of_row(self, name: str, index: int) -> dict[str, str]:
        """Return the texts of an input's row, by column."""
        rows = self._shown.get(name, [])
        return rows[index] if index < len(rows) else {}

    def of_equal_row(self, element: dict[str, Any]) -> dict[str, str]:
        """Return those of the row that a filter or another step has passed on unchanged, if the element is one."""
        return self._by_row.get(_key_of(element), {})

    @cached_property
    def _by_row(self) -> dict[bytes, dict[str, str]]:
        by_row: dict[bytes, dict[str, str]] = {}
        for name, shown in self._shown.items():
            rows = self._inputs.get(name)
            for row, texts in zip(rows if isinstance(rows, list) else (), shown, strict=False):
                key = _key_of(row)
                # Equal rows may have different formats, such as $5 and €5. The plain number is at least not wrong.
                by_row[key] = texts if by_row.get(key, texts) == texts else {}
        return by_row


def _key_of(row: object) -> bytes:
    return msgspec.json.encode(row, order="sorted")
