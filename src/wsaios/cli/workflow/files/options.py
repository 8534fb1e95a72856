"""The options of ``wsaios workflow run`` that name files and say how to read them."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.table_options import (
    DecimalOption,
    DelimiterOption,
    EncodingOption,
    FormatOption,
    HeaderLineOption,
    OcrOption,
    QuotingOption,
    RereadOption,
    SheetOption,
    SkipOption,
)

OutOption = Annotated[
    str | None,
    typer.Option(
        "--out",
        "-o",
        metavar="FILE",
        help="Write the run's output: its lists as a table to .jsonl, .csv, .xlsx or .parquet, or all of it to .json.",
    ),
]
OverwriteOption = Annotated[
    bool,
    typer.Option("--overwrite", help="Replace an --out file that was edited or is another's. Edits are backed up."),
]


class FileOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The values as they were typed. Those from `format` on have the names of `TableOptions`."""

    input_files: Annotated[
        list[str] | None,
        typer.Option(
            "--input-file",
            metavar="NAME=PATH",
            help="An input that is a list of rows, from a file, folder, pattern or address as for batch run. "
            "Repeatable; the files of one NAME are read as one table.",
        ),
    ] = None
    out: OutOption = None
    overwrite: OverwriteOption = False
    ocr: OcrOption = False
    reread: RereadOption = False
    format: FormatOption = None
    encoding: EncodingOption = None
    delimiter: DelimiterOption = None
    decimal: DecimalOption = None
    header_line: HeaderLineOption = None
    sheet: SheetOption = None
    quoting: QuotingOption = None
    skip: SkipOption = None
