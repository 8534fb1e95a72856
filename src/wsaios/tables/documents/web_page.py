"""Convert HTML to Markdown, which keeps its headings, lists and tables, but without addresses and images."""

import re
from typing import Final

from wsaios.kernel.errors import InputError
from wsaios.tables.documents.formatting import LOWERED, RAISED, with_formatting

MAX_TAGS: Final = 1_000_000
"""Counts both start and end tags. A limit on bytes would refuse pages with embedded pictures."""
MAX_MEMORY_BYTES: Final = 1_500_000_000
_ELEMENT_BYTES: Final = 1200
_ATTRIBUTE_BYTES: Final = 200
_ATTRIBUTE: Final = re.compile(r"\s[\w:-]{1,40}=")
_MARKERS: Final = {"sup": RAISED, "sub": LOWERED}
_CODE_TAGS: Final = ("pre", "code", "kbd", "samp")
_CHARSET: Final = re.compile(rb"<(?:meta|\?xml)[^>]{0,200}(?:charset|encoding)\s*=[\s\"']*([\w-]+)", re.IGNORECASE)
_INSTRUCTION: Final = re.compile(r"<\?[^<>]*>")
_BLANK_LINES: Final = re.compile(r"\n\s*\n")


def charset_of(page: bytes) -> str | None:
    """Return the name of the encoding that a page declares."""
    match = _CHARSET.search(page[:4096])
    return None if match is None else match[1].decode()


def html_text(markup: str, name: str) -> str:
    """Return the text of a page. Raises `InputError` if it has too many tags or attributes."""
    remedy = "split it, or save its table as CSV"
    if markup.count("<") > MAX_TAGS:
        raise InputError(name, "", f"the page has more than {MAX_TAGS:,} tags; {remedy}")
    elements = markup.count("<") - markup.count("</")
    most = (MAX_MEMORY_BYTES - elements * _ELEMENT_BYTES) // _ATTRIBUTE_BYTES
    if markup.count("=") > most and sum(1 for _ in _ATTRIBUTE.finditer(markup)) > most:
        raise InputError(name, "", f"the page has too many tags and attributes to read; {remedy}")
    import lxml  # noqa: F401, PLC0415 - without it, Beautiful Soup raises no import error
    from bs4 import BeautifulSoup  # noqa: PLC0415 - an extra
    from markdownify import MarkdownConverter  # noqa: PLC0415

    converter = MarkdownConverter(
        heading_style="ATX",
        strip=["a", "img"],
        escape_asterisks=False,
        escape_underscores=False,
        sup_symbol=RAISED,
        sub_symbol=LOWERED,
    )
    page = BeautifulSoup(_INSTRUCTION.sub("", markup), "lxml")  # with lxml 5, `<?xml ...?>` would become text
    for tag in page.find_all(["strike", *_MARKERS]):
        if tag.name == "strike":  # markdownify knows only the newer names
            tag.name = "s"
        elif tag.find_parent(_CODE_TAGS) is not None:  # it writes no symbols there
            tag.insert(0, _MARKERS[tag.name])
            tag.append(_MARKERS[tag.name])
    return _BLANK_LINES.sub("\n\n", with_formatting(converter.convert_soup(page)))
