"""Read the JSON Schema of a model's answers from a file."""

from pathlib import Path
from typing import Any

import msgspec

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.planning.answer_schema import check_schema


def read_schema(name: str, folder: Path) -> dict[str, Any]:
    """Read and validate the file `name`, relative to `folder`.

    Raises:
        InputError: it cannot be read or is not a JSON Schema.
        MissingExtra: jsonschema-rs is not installed.
    """
    try:
        return check_schema(name, msgspec.json.decode((folder / name).read_text(encoding="utf-8-sig")))
    except OSError as error:
        raise InputError(name, "", f"cannot be read: {error.strerror or error}") from None
    except InvalidInput as error:
        raise InputError(name, "", error.reason) from None
    except (msgspec.MsgspecError, ValueError) as error:
        raise InputError(name, "", f"is not valid JSON: {error}") from None
