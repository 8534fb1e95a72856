"""A recording in the input is named as one, whether it is read as a table or as a document."""

import io

import pytest

from tests.unit.tables.documents.reading import read
from wsaios.kernel.errors import InputError
from wsaios.tables.table import Table

STARTS = {
    "tagged.mp3": b"ID3\x04\0\0",
    "bare.mp3": b"\xff\xfb\x90\x64",
    "call.wav": b"RIFF\x24\x08\0\0WAVEfmt ",
    "memo.m4a": b"\0\0\0\x1cftypM4A ",
    "meeting.mp4": b"\0\0\0\x20ftypisom",
    "voice.opus": b"OggS\0\x02",
    "talk.flac": b"fLaC\0\0\0\x22",
    "no extension": b"\x1a\x45\xdf\xa3",
}


@pytest.mark.parametrize("name", STARTS)
@pytest.mark.parametrize("opened", [read, lambda name, data: Table(io.BytesIO(data), name)], ids=["document", "table"])
def test_a_recording_is_to_be_transcribed(name, opened):
    with pytest.raises(InputError, match=r"audio or video recording.*transcribe it"):
        opened(name, STARTS[name] + bytes(range(256)))


@pytest.mark.parametrize("text", ["ID3,title\n1,Tide", "OggS,fLaC\n1,2", "RIFF,1,2WAVE\n1,2,3", "FORM,ID,AIFF\n1,2,3"])
def test_text_that_starts_like_a_recording_is_read(text):
    assert read("a.txt", text).text == text
    assert len(list(Table(io.BytesIO(text.encode()), "a.csv").rows())) == 1
