"""Small documents for tests."""

import io
import zipfile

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


SCAN = "q 300 0 0 100 0 0 cm /Picture Do Q "
"""The drawing commands for a picture that fills a page of `drawn_pdf`."""


def typed(text: str, x: float = 10, y: float = 50, *, size: float = 12) -> str:
    """Return the drawing commands for a line of text."""
    return f"BT /F1 {size} Tf {x} {y} Td ({text}) Tj ET "


def drawn_pdf(
    *pages: str, annotations: str = "", objects: tuple[str, ...] = (), catalog: str = "", font: str = ""
) -> bytes:
    """Return a PDF from each page's drawing commands, which may use ``/Picture``, and ``/Form`` that draws it.

    `annotations` are on the first page. They can refer to `objects`, whose numbers start at 5. `font` has further
    entries for the font.
    """
    image = "/Subtype /Image /Width 1 /Height 1 /ColorSpace /DeviceGray /BitsPerComponent 8"
    fonts = f"/Font << /F1 << /Type /Font /Subtype /Type1 /BaseFont /Helvetica {font} >> >>"
    form = "/Subtype /Form /Matrix [10 0 0 10 0 0] /Resources << /XObject << /Picture 3 0 R >> >>"
    bodies = [f"<< /Type /Catalog /Pages 2 0 R {catalog} >>", "", _stream("x", image), _stream("/Picture Do", form)]
    bodies += objects
    kids: list[str] = []
    for commands in pages:
        bodies.append(_stream(commands))
        resources = f"/Resources << {fonts} /XObject << /Picture 3 0 R /Form 4 0 R >> >>"
        own = f"/Contents {len(bodies)} 0 R /Annots [{'' if kids else annotations}]"
        bodies.append(f"<< /Type /Page /Parent 2 0 R /MediaBox [0 0 300 100] {resources} {own} >>")
        kids.append(f"{len(bodies)} 0 R")
    bodies[1] = f"<< /Type /Pages /Kids [{' '.join(kids)}] /Count {len(kids)} >>"
    data = "%PDF-1.4\n"
    offsets = f"xref\n0 {len(bodies) + 1}\n0000000000 65535 f \n"
    for number, body in enumerate(bodies, 1):
        offsets += f"{len(data):010} 00000 n \n"
        data += f"{number} 0 obj\n{body}\nendobj\n"
    trailer = f"trailer\n<< /Size {len(bodies) + 1} /Root 1 0 R >>\nstartxref\n{len(data)}\n%%EOF\n"
    return (data + offsets + trailer).encode("latin-1")


def _stream(data: str, entries: str = "") -> str:
    return f"<< {entries} /Length {len(data)} >>\nstream\n{data}\nendstream"


def word_file(body: str, *, strict: bool = False, **parts: str) -> bytes:
    """Return a Word document from the XML in its body, and in other `parts` such as ``numbering``."""
    host = "http://purl.oclc.org/ooxml" if strict else "http://schemas.openxmlformats.org"
    year = "" if strict else "/2006"
    namespaces = f'xmlns:w="{host}/wordprocessingml{year}/main" xmlns:m="{host}/officeDocument{year}/math"'

    def links(targets: dict[str, str]) -> str:
        kinds = f"{host}/officeDocument{year}/relationships"
        listed = (
            f'<Relationship Id="{kind}" Type="{kinds}/{kind}" Target="{path}"/>' for kind, path in targets.items()
        )
        namespace = "http://schemas.openxmlformats.org/package/2006/relationships"
        return f'<Relationships xmlns="{namespace}">{"".join(listed)}</Relationships>'

    with zipfile.ZipFile(stream := io.BytesIO(), "w") as archive:
        archive.writestr("_rels/.rels", links({"officeDocument": "word/main.xml"}))
        archive.writestr("word/_rels/main.xml.rels", links({kind: f"{kind}.xml" for kind in parts}))
        archive.writestr("word/main.xml", f"<w:document {namespaces}><w:body>{body}</w:body></w:document>")
        for kind, xml in parts.items():
            archive.writestr(f"word/{kind}.xml", f"<w:{kind} {namespaces}>{xml}</w:{kind}>")
    return stream.getvalue()
