"""Documents whose text depends on the release, and a way to read them as an earlier release did."""

from contextlib import contextmanager

import pytest

import wsaios
from tests.doubles.documents import word_file
from wsaios.tables.documents.html.controls import Controls
from wsaios.tables.documents.word import text as word_text
from wsaios.tables.files import texts

TAB = "Lamp<p role=tabpanel hidden>40 watts</p>"


def ask(**options):
    return wsaios.map("in", model="chat", prompt="{text}", quiet=True, **options)


@contextmanager
def as_release(version):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(texts, "reader_revision", lambda *_, **__: version)
        if version == "0.5.0":
            patch.setattr(Controls, "can_open", lambda *_: True)
        else:
            patch.setattr(Controls, "can_open", lambda *_: False)
            patch.setattr(word_text, "shown_parts", lambda *_: [])
        yield


def letter(text):
    body = f'<w:p><w:r><w:t>{text}</w:t></w:r></w:p><w:sectPr><w:headerReference w:id="header"/></w:sectPr>'
    return word_file(body, header="<w:p><w:r><w:t>Mill</w:t></w:r></w:p>")
