"""The files that a chat takes."""

import pytest

from wsaios.definitions.chats import media_type_of
from wsaios.kernel.errors import InvalidInput


@pytest.mark.parametrize("name, content", [("a.html", b"<html>"), ("result", b"words"), ("a.png", b"")])
def test_an_unsupported_file_is_refused_before_it_is_stored(name, content):
    with pytest.raises(InvalidInput, match="is not a JPEG"):
        media_type_of(name, content)
