"""The options of ``wsaios workflow run`` that name files and say how to read them."""

from typing import Annotated

import msgspec
import typer

from wsaios.cli.common.table_options import (
    DecimalOption,
    DelimiterOption,
    EncodingOption,
    FormatOption,
    HeaderLineOption,
    IncludeOption,
    LiteralBracesOption,
    OcrOption,
    QuotingOption,
    RereadOption,
    SheetOption,
    SkipInputOption,
)

OutOption = Annotated[
    str | None,
    typer.Option(
        "--out",
        "-o",
        metavar="FILE",
        help="Save the run's output. A .json file gets all of it; a .jsonl, .csv, .xlsx or .parquet file gets the "
        "output's lists as a table.",
    ),
]
OverwriteOption = Annotated[
    bool,
    typer.Option(
        "--overwrite",
        help="Replace the --out file even if you edited it or something else wrote it. Your edits are backed up.",
    ),
]


class FileOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The values as they were typed. Those from `format` on have the names of `TableOptions`."""

    input_files: Annotated[
        list[str] | None,
        typer.Option(
            "--input-file",
            metavar="NAME=PATH",
            help="Load an input as a list of rows from a file, folder, glob pattern or URL, like `batch run`. "
            "Repeatable; files with the same NAME are read as one table.",
        ),
    ] = None
    out: OutOption = None
    overwrite: OverwriteOption = False
    ocr: OcrOption = False
    reread: RereadOption = False
    literal_braces: LiteralBracesOption = False
    format: FormatOption = None
    encoding: EncodingOption = None
    delimiter: DelimiterOption = None
    decimal: DecimalOption = None
    header_line: HeaderLineOption = None
    sheet: SheetOption = None
    quoting: QuotingOption = None
    skip: SkipInputOption = None
    include: IncludeOption = None
