"""Read the small text files that are parsed whole, such as definitions, schemas and configuration."""

from pathlib import Path

from wsaios.kernel.codec.encodings import encoding_fault, encoding_of
from wsaios.kernel.errors import InputError


def read_bounded(path: Path, source: str, max_bytes: int) -> bytes:
    """Read a file without holding more than `max_bytes` of it. `source` names it in errors.

    Raises:
        InputError: the file is larger, or cannot be read.
    """
    data = bytearray()
    try:
        with path.open("rb") as file:
            while len(data) <= max_bytes and (chunk := file.read(1 << 20)):
                data += chunk
    except (OSError, ValueError) as error:  # a name with NUL gives a ValueError
        raise InputError(source, "", f"cannot be read: {getattr(error, 'strerror', None) or error}") from error
    if len(data) > max_bytes:
        raise InputError(source, "", f"the file is larger than {max_bytes >> 20} MiB, which is the limit")
    return bytes(data)


def read_document(path: Path, source: str, max_bytes: int = 16 << 20) -> str:
    """Read a file in UTF-8 or UTF-16, with its line endings as ``LF``.

    Raises:
        InputError: the file cannot be read, is too large or has another encoding.
    """
    data = read_bounded(path, source, max_bytes)
    try:
        return data.decode(encoding_of(data)).replace("\r\n", "\n").replace("\r", "\n")
    except UnicodeDecodeError as error:
        raise InputError(source, "", encoding_fault(error)) from None
