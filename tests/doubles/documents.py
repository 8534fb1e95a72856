"""Small documents for tests."""

import io

from pypdf import PdfWriter
from pypdf.generic import DecodedStreamObject, DictionaryObject, NameObject


def pdf(*pages: str, in_forms: bool = False) -> bytes:
    """Return a compressed PDF with one line of ASCII text on each page. An empty page is like a scan.

    With `in_forms`, each page only draws a form that has its text.
    """
    writer = PdfWriter()
    font = _dictionary(Type=NameObject("/Font"), Subtype=NameObject("/Type1"), BaseFont=NameObject("/Helvetica"))
    for text in pages:
        page, content = writer.add_blank_page(300, 100), DecodedStreamObject()
        content.set_data(f"BT /F1 12 Tf 10 50 Td ({text}) Tj ET".encode())
        page[NameObject("/Resources")] = _dictionary(Font=_dictionary(F1=font))
        if in_forms:
            content.update(_dictionary(Subtype=NameObject("/Form"), Resources=page["/Resources"]))
            form = writer._add_object(content.flate_encode())  # noqa: SLF001
            page[NameObject("/Resources")] = _dictionary(XObject=_dictionary(X=form))
            (content := DecodedStreamObject()).set_data(b"/X Do")
        page.replace_contents(content.flate_encode())
    writer.write(stream := io.BytesIO())
    return stream.getvalue()


def _dictionary(**entries: object) -> DictionaryObject:
    return DictionaryObject({NameObject(f"/{name}"): value for name, value in entries.items()})
