"""The options of the commands that read a table."""

from typing import Annotated

import typer

FormatOption = Annotated[
    str | None,
    typer.Option(
        "--format",
        metavar="FORMAT",
        help="Input format: csv, tsv, text (one value per line), json, jsonl, xlsx, parquet, tagged (PubMed, "
        "RIS), or documents (one row per file).",
    ),
]
EncodingOption = Annotated[
    str | None,
    typer.Option("--encoding", metavar="NAME", help="Input encoding, such as utf-8, gb18030 or cp1252."),
]
DelimiterOption = Annotated[
    str | None,
    typer.Option("--delimiter", metavar="CHARACTER", help="Field separator, such as ';' or tab."),
]
DecimalOption = Annotated[
    str | None,
    typer.Option("--decimal", metavar="MARK", help="Decimal separator: '.' or ','."),
]
HeaderLineOption = Annotated[
    int | None,
    typer.Option("--header-line", metavar="NUMBER", help="Line that holds the column names."),
]
QuotingOption = Annotated[
    str | None,
    typer.Option(
        "--quoting",
        metavar="standard|none",
        help="Whether quotes in CSV or TSV files enclose values or are literal text.",
    ),
]
SkipOption = Annotated[
    str | None,
    typer.Option(
        "--skip",
        metavar="headers,hidden",
        help="Skip extra header rows, a sheet's hidden rows, or both. Other rows keep their ids.",
    ),
]
SkipInputOption = Annotated[
    list[str] | None,
    typer.Option(
        "--skip",
        metavar="blank,headers,hidden",
        help="Leave out rows whose placeholders are all empty (blank), extra header rows, or a sheet's hidden rows. "
        "Use blank:COLUMN, as the last value, to leave out rows where that one placeholder is empty. "
        "Repeat the option to name a column of each input.",
    ),
]
IncludeOption = Annotated[
    list[str] | None,
    typer.Option(
        "--include",
        metavar="blank,headers,hidden",
        help="Treat these rows as data: those whose placeholders are all empty (blank), repeated header rows, or a "
        "sheet's hidden rows.",
    ),
]
SheetOption = Annotated[
    str | None,
    typer.Option(
        "--sheet",
        metavar="NAME",
        help="Which sheet of an .xlsx file to read, or '*' for all that have the needed columns.",
    ),
]
OcrOption = Annotated[
    bool, typer.Option("--ocr", help="Use OCR to read images and scanned PDF pages. Doesn't need an API key.")
]
RereadOption = Annotated[
    bool,
    typer.Option(
        "--reread",
        help="Parse documents again, as after upgrading a PDF library, and start over if the input now reads "
        "differently. You pay only for changed texts, but functions run again on every row.",
    ),
]
ConflictsOption = Annotated[
    str | None,
    typer.Option(
        "--conflicts",
        metavar="fail|first",
        help="If the parts of a split text give different labels or values, fail the row or keep the first answer.",
    ),
]
LiteralBracesOption = Annotated[
    bool,
    typer.Option(
        "--literal-braces",
        help="Send {column} in a system message, or {{column}} in a prompt, as plain text instead of refusing it.",
    ),
]
