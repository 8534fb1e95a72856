"""The options that override what the table reader detects."""

import codecs
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.formats.extra_rows import BLANK, EXTRA_ROWS, skip_text

FORMATS: Final = ("csv", "tsv", "text", "json", "jsonl", "xlsx", "parquet", "tagged", "documents")
ALL_SHEETS: Final = "*"
"""The value of `sheet` that reads several as one table. Excel allows it in no sheet's name."""
_FORMAT_ALIASES: Final = {"txt": "text", "ndjson": "jsonl"}
_DELIMITER_NAMES: Final = {"tab": "\t", "\\t": "\t", "comma": ",", "semicolon": ";"}


class TableOptions(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How a table is written, and which kinds of rows to `skip` or to `include`. None is the default."""

    format: str | None = None
    encoding: str | None = None
    delimiter: str | None = None
    decimal: str | None = None
    header_line: int | None = None
    sheet: str | None = None
    quoting: str | None = None
    skip: str | None = None
    include: str | None = None

    @property
    def included(self) -> list[str]:
        """The kinds of rows to read as data."""
        return [] if self.include is None else sorted({kind.strip() for kind in self.include.split(",")})

    @property
    def skipped(self) -> list[str]:
        """The kinds of rows to leave out."""
        return sorted({value.partition(":")[0] for value in self.skip_values})

    @property
    def skip_values(self) -> list[str]:
        """The values in `skip`. All that follows a colon belongs to the last, since a column's name may have commas."""
        if self.skip is None:
            return []
        kinds, colon, column = self.skip.partition(":")
        values = [kind.strip() for kind in kinds.split(",")]
        values[-1] += colon + column
        return values

    @property
    def blank_column(self) -> str:
        """The column in ``blank:COLUMN``, which alone decides whether a row is blank; empty if there is none."""
        return (self.skip or "").partition(":")[2]

    @property
    def skips_extra_rows(self) -> bool:
        """Whether the reader leaves rows out. Blank rows depend on a prompt, so a batch's planner finds those."""
        return any(kind != BLANK for kind in self.skipped)

    def only_for_files(self) -> list[str]:
        """Return the names of the given options that cannot apply to rows in memory."""
        given = [name for name in self.__struct_fields__ if getattr(self, name) is not None]
        kinds = {"skip": self.skipped, "include": self.included}
        return [name for name in given if kinds.get(name) != [BLANK]]

    def refuse_blank(self) -> None:
        """Raise `InvalidInput` if blank rows are to be skipped. Call it where the rows fill no prompt."""
        if BLANK in self.skipped:
            reason = (
                "blank applies only to the rows of a batch, comparison or workflow, whose prompt says which are blank"
            )
            raise InvalidInput(option("skip"), reason, code="no_effect")

    def checked(self) -> TableOptions:
        """Return the options with each value in its standard spelling.

        Raises:
            InvalidInput: names the option that is invalid.
        """
        kind = self.format and _FORMAT_ALIASES.get(self.format.lower(), self.format.lower())
        if kind is not None and kind not in FORMATS:
            raise InvalidInput(option("format"), f"must be one of {', '.join(FORMATS)}, not {self.format!r:.80}")
        delimiter = self.delimiter and _DELIMITER_NAMES.get(self.delimiter.lower(), self.delimiter)
        if delimiter is not None and (len(delimiter) != 1 or delimiter in '"\r\n' or "\ud800" <= delimiter <= "\udfff"):
            raise InvalidInput(
                option("delimiter"), f"must be one character, such as ';', or tab, not {delimiter!r:.80}"
            )
        if self.decimal not in {None, ".", ","}:
            raise InvalidInput(option("decimal"), f"must be '.' or ',', not {self.decimal!r:.80}")
        if self.header_line is not None and not 1 <= self.header_line <= 1_000_000:  # noqa: PLR2004 - in the message
            raise InvalidInput(option("header_line"), f"must be from 1 to 1,000,000, not {self.header_line}")
        if self.quoting not in {None, "standard", "none"}:
            raise InvalidInput(option("quoting"), f"must be standard or none, not {self.quoting!r:.80}")
        self._check_row_kinds()
        if ":" in (self.skip or "") and not (self.blank_column and self.skip_values[-1].startswith(BLANK)):
            reason = f"a colon goes between blank and a column, as in blank:comment, not {self.skip!r:.80}"
            raise InvalidInput(option("skip"), reason)
        skip = skip_text(self.skip_values) or None
        encoding = None if self.encoding is None else _codec(self.encoding)
        include = ",".join(self.included) or None
        return msgspec.structs.replace(
            self, format=kind, delimiter=delimiter, encoding=encoding, skip=skip, include=include
        )

    def _check_row_kinds(self) -> None:
        for name, kinds in (("skip", self.skipped), ("include", self.included)):
            if not {BLANK, *EXTRA_ROWS}.issuperset(kinds):
                given = getattr(self, name)
                reason = f"must be blank, headers or hidden, or several with commas between them, not {given!r:.80}"
                raise InvalidInput(option(name), reason)
        if both := set(self.skipped).intersection(self.included):
            kind = min(both)
            reason = "contradicts " + option("skip", kind) + "; choose only one of the two"
            raise InvalidInput(option("include"), reason, code="conflict")


DETECT: Final = TableOptions()


def _codec(name: str) -> str:
    try:
        "a".encode(name)  # also refuses codecs that are no text encodings, such as zip
    except LookupError, ValueError:
        reason = f"unknown encoding {name!r:.80}; examples are utf-8, utf-16, gb18030 and cp1252"
        raise InvalidInput(option("encoding"), reason) from None
    return codecs.lookup(name).name
