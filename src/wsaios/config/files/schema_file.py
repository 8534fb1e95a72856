"""Read the JSON Schema of a model's answers from a file."""

import json
from pathlib import Path
from typing import Any

from wsaios.config.files.documents import read_document
from wsaios.definitions.json_schema import check_schema
from wsaios.kernel.codec.json_errors import fault_of
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InputError, InvalidInput


def read_schema(name: str, folder: Path) -> dict[str, Any]:
    """Read and validate the file `name`, relative to `folder`.

    Raises:
        InputError: it cannot be read or is not a JSON Schema.
        MissingExtra: jsonschema-rs is not installed.
    """
    text = read_document(folder / name, name)
    if (fault := fault_of(text)) is not None:
        line = "" if fault.position is None else f"line {len(text[: fault.position + 1].splitlines()) or 1}"
        raise InputError(name, line, f"is not valid JSON: {fault.reason}")
    try:
        return check_schema(name, checked(json.loads(text), name))
    except InvalidInput as error:
        raise InputError(name, "", error.reason) from None
