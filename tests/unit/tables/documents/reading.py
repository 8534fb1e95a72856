"""Read a document from its bytes."""

import io

from wsaios.tables.content import Content
from wsaios.tables.documents.reading import read_document


def read(name, data, *, parses_mail=True):
    content = Content(io.BytesIO(data.encode() if isinstance(data, str) else data), name)
    return read_document(content, None, parses_mail=parses_mail)
