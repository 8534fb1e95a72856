"""Recognize audio and video files, which are neither tables nor documents."""

import re
from typing import Final

from wsaios.kernel.errors import InputError

SIGNATURE_BYTES: Final = 64
_SIGNATURES: Final = (
    rb"ID3[\x02-\x04]\0",  # MP3 with tags
    rb"\xff[\xe2\xe3\xf0-\xf3\xf8-\xfb].{0,60}\0",  # a frame of MP3 or AAC
    rb"(?:RIFF|RF64)....(?:WAVE|AVI ).{0,8}\0",
    rb"FORM....AIF[FC].{0,8}\0",
    rb"\0...ftyp(?:M4[ABV] |mp4[12]|iso[m2-6]|qt  |3g[p2]|dash|avc1|MSNV)",  # photos have other brands
    rb"OggS\0",
    rb"fLaC[\0\x80]",
    rb"caff\0\x01",
    rb"#!AMR(?:-WB)?\n",
    rb"\x1a\x45\xdf\xa3",  # WebM and Matroska
    rb"\x30\x26\xb2\x75\x8e\x66\xcf\x11",  # WMA and WMV
)
_RECORDING: Final = re.compile(b"|".join(_SIGNATURES), re.DOTALL)


def check_not_recording(start: bytes, name: str) -> None:
    """Raise `InputError` if a file's first bytes are those of a recording."""
    if _RECORDING.match(start):
        reason = "this is an audio or video recording, which cannot be read; transcribe it, and give the transcript"
        raise InputError(name, "", reason)
