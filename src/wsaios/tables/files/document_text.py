"""Extract the text of one document."""

import codecs
import io
import logging
import re
import warnings
import zipfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import accumulate
from pathlib import PurePosixPath
from typing import Any, Final

from wsaios.kernel.errors import InputError, MissingExtra
from wsaios.kernel.message import option
from wsaios.tables.content import Content
from wsaios.tables.encoding import as_utf8, detect_encoding
from wsaios.tables.formats.chunks import as_text
from wsaios.tables.formats.rows import Findings

MAX_DOCUMENT_BYTES: Final = 64 << 20
"""The limit on a document, both as it is stored and unpacked."""
MAX_PAGES: Final = 5000
TOO_LARGE: Final = f"the document is larger than {MAX_DOCUMENT_BYTES >> 20} MiB, as stored or unpacked; split it"
_ATTACH: Final = "to send the file itself, add " + option("attach", "path")
_IMAGES: Final = frozenset({".jpg", ".jpeg", ".png", ".gif", ".webp"})
_TO_CONVERT: Final = frozenset({".doc", ".rtf", ".odt", ".ppt", ".pptx", ".epub", ".msg", ".tif", ".tiff", ".heic"})
_HTML: Final = frozenset({".html", ".htm", ".xhtml"})
DOCUMENT_SUFFIXES: Final = frozenset({".txt", ".md", ".markdown", ".pdf", ".docx", *_HTML, *_IMAGES, *_TO_CONVERT})
_CHARSET: Final = re.compile(rb"<(?:meta|\?xml)[^>]{0,200}(?:charset|encoding)\s*=[\s\"']*([\w-]+)", re.IGNORECASE)
# Browsers read the first as the second, and pages rely on that.
_SUPERSETS: Final = {
    "ascii": "cp1252",
    "iso8859-1": "cp1252",
    "iso8859-9": "cp1254",
    "gb2312": "gb18030",
    "gbk": "gb18030",
    "shift_jis": "cp932",
    "euc_kr": "cp949",
}
_NOTE_MARKS: Final = {"footnote": "^", "endnote": "^e"}
_INSTRUCTION: Final = re.compile(r"<\?[^<>]*>")
_BLANK_LINES: Final = re.compile(r"\n\s*\n")


def suffix_of(name: str) -> str:
    """Return a file's extension in lower case, without ``.gz``."""
    return PurePosixPath(name.lower().removesuffix(".gz")).suffix


def document_text(content: Content, encoding: str | None, findings: Findings) -> str:
    """Return the text of a document. `encoding` is that of plain text and HTML, or None to detect it.

    Raises:
        InputError: the document is unreadable or too large, or has no text.
        MissingExtra: the library for its format is not installed.
    """
    name = content.name
    suffix = suffix_of(content.name)
    if suffix in _IMAGES:
        raise InputError(name, "", "an image has no text; " + _ATTACH)
    if suffix in _TO_CONVERT:
        raise InputError(name, "", f"{suffix} files cannot be read; save it as PDF, .docx or text")
    data = bytearray()
    for chunk in content.chunks():
        data += chunk
        if len(data) > MAX_DOCUMENT_BYTES:
            raise InputError(name, "", TOO_LARGE)
    is_pdf = suffix == ".pdf" or data.startswith(b"%PDF-")
    if is_pdf:
        text = _parsed(_pdf_text, bytes(data), name, "PDF")
    elif suffix == ".docx":
        text = _parsed(_word_text, bytes(data), name, "Word")
    elif suffix in _HTML:
        markup = _decoded(bytes(data), name, encoding or _declared_encoding(data), findings)
        text = _parsed(_html_text, markup, name, "HTML")
    else:
        text = _decoded(bytes(data), name, encoding, findings)
    if not text.strip():
        raise InputError(name, "", "the PDF has no text, like a scan; " + _ATTACH if is_pdf else "the file has no text")
    return text


def _declared_encoding(page: bytearray) -> str | None:
    """Return the encoding that a page declares, unless the page is invalid in it or has since been saved as Unicode."""
    with suppress(UnicodeError):
        page.decode()
        if b"\x1b" not in page:  # ISO-2022-JP is ASCII with escapes
            return None
    if match := _CHARSET.search(page[:4096]):
        with suppress(LookupError, UnicodeError):
            name = codecs.lookup(match[1].decode().lower().replace("windows-", "cp")).name
            page.decode(name := _SUPERSETS.get(name, name))
            return None if name.startswith("utf") else name
    return None


def _decoded(data: bytes, name: str, encoding: str | None, findings: Findings) -> str:
    encoding = encoding or detect_encoding([data], name, findings)
    text = as_text(b"".join(as_utf8([data], encoding, name)), name, 0, 1)
    if "\0" in text:
        raise InputError(name, "", "this is not a text file")
    # A checkout on Windows has other line endings, and must not be paid for again.
    return text.removeprefix("\ufeff").replace("\r\n", "\n")


def _parsed(parse: Callable[[Any, str], str], data: bytes | str, name: str, kind: str) -> str:
    try:
        with warnings.catch_warnings(action="ignore"):
            text = parse(data, name)
    except ModuleNotFoundError as error:
        raise MissingExtra(f"{error.name}, which reads {kind} documents,", "documents") from error
    except InputError:
        raise
    except Exception as error:  # the libraries pass on whatever their parsers raise
        raise InputError(name, "", f"this is not a readable {kind} document: {str(error)[:200]}") from error
    return text.replace("\0", "").encode(errors="replace").decode().strip()


def _pdf_text(data: bytes, name: str) -> str:
    from pypdf import PdfReader  # noqa: PLC0415 - an extra

    # pypdf logs each flaw that it tolerates, without naming the file.
    if not (logger := logging.getLogger("pypdf")).level:
        logger.setLevel(logging.CRITICAL)
    reader = PdfReader(io.BytesIO(data))
    if reader.is_encrypted and not reader.decrypt(""):
        raise InputError(name, "", "the PDF needs a password; save a copy without one")
    if len(reader.pages) > MAX_PAGES:
        raise InputError(name, "", f"the PDF has more than {MAX_PAGES:,} pages; split it")
    # Unpacking is fast and extracting is slow, so all pages are measured first.
    sizes = (len(stream.get_data()) for page in reader.pages for stream in _pdf_streams(page))
    if any(size > MAX_DOCUMENT_BYTES for size in accumulate(sizes)):
        raise InputError(name, "", TOO_LARGE)
    return "\n\n".join(page.extract_text().strip() for page in reader.pages)


def _pdf_streams(page: Any) -> Iterator[Any]:
    """Yield the streams that extracting a page's text reads: its own, and those of the forms that it may draw."""
    if (contents := page.get_contents()) is not None:
        yield contents
    holders = [page]
    seen = set[int]()
    while holders:
        for reference in _pdf_entry(_pdf_entry(holders.pop(), "/Resources"), "/XObject").values():
            form = reference.get_object()
            if isinstance(form, dict) and form.get("/Subtype") == "/Form" and id(form) not in seen:
                seen.add(id(form))
                holders.append(form)
                yield form


def _pdf_entry(holder: Any, key: str) -> dict[str, Any]:
    dictionary = holder[key] if key in holder else None  # noqa: SIM401 - unlike `get`, this follows a reference
    return dictionary if isinstance(dictionary, dict) else {}


def _word_text(data: bytes, name: str) -> str:
    from docx import Document  # noqa: PLC0415 - an extra

    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        if sum(member.file_size for member in archive.infolist()) > MAX_DOCUMENT_BYTES:
            raise InputError(name, "", TOO_LARGE)
    document = Document(io.BytesIO(data))
    return "\n".join([*_word_lines(document.element.body), *_word_notes(document)])


def _word_notes(document: Any) -> Iterator[str]:
    """Yield a line for each footnote and endnote, for which python-docx has no interface."""
    from docx.oxml import parse_xml  # noqa: PLC0415 - an extra

    for link in document.part.rels.values():
        if link.reltype.endswith(("/footnotes", "/endnotes")):
            for note in parse_xml(link.target_part.blob):
                if text := " ".join(_word_lines(note)).strip():
                    yield f"{_note_mark(note)}: {text}"


def _note_mark(element: Any) -> str:
    """Return the mark of a note or of a reference to it, as in Markdown."""
    number = next((value for name, value in element.items() if name.endswith("}id")), "")
    return f"[{_NOTE_MARKS[_tag(element).removesuffix('Reference')]}{number}]"


def _word_lines(element: Any) -> Iterator[str]:
    """Yield the paragraphs in an element, and a line for each row of a table.

    python-docx's own iterators omit content controls, text boxes and tracked insertions.
    """
    for child in element:
        tag = _tag(child)
        if tag == "tr":
            yield " | ".join(" ".join(filter(None, _word_lines(cell))) for cell in child if _tag(cell) in {"tc", "sdt"})
        elif tag == "p":
            yield "".join(_word_runs(child))
        else:
            yield from _word_lines(child)


def _word_runs(element: Any) -> Iterator[str]:
    for child in element:
        tag = _tag(child)
        if tag == "txbxContent":
            yield "\n".join(["", *_word_lines(child), ""])
        elif tag == "t":
            yield child.text or ""
        elif tag in {"footnoteReference", "endnoteReference"}:
            yield _note_mark(child)
        elif tag in {"tab", "br", "cr", "noBreakHyphen"}:
            yield {"tab": "\t", "noBreakHyphen": "-"}.get(tag, "\n")
        elif tag not in {"pPr", "del", "moveFrom", "Fallback"}:  # formatting, deletions, and copies for old programs
            yield from _word_runs(child)


def _tag(element: Any) -> str:
    return str(element.tag).rpartition("}")[2]


def _html_text(markup: str, _name: str) -> str:
    """Return a page as Markdown, which keeps its headings, lists and tables, but without addresses and images."""
    import lxml  # noqa: F401, PLC0415 - without it, Beautiful Soup raises no import error
    from bs4 import BeautifulSoup  # noqa: PLC0415 - an extra
    from markdownify import MarkdownConverter  # noqa: PLC0415

    converter = MarkdownConverter(
        heading_style="ATX", strip=["a", "img"], escape_asterisks=False, escape_underscores=False
    )
    page = BeautifulSoup(_INSTRUCTION.sub("", markup), "lxml")  # with lxml 5, `<?xml ...?>` would become text
    return _BLANK_LINES.sub("\n\n", converter.convert_soup(page))
