"""Validate a configuration file without a scheduler."""

from pathlib import Path

from wsaios.bootstrap.wiring import CEL_STEPS
from wsaios.config.changes import Document
from wsaios.config.file import read_config
from wsaios.inference.serving.registry import completed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.scheduler.components.rules import RuleEngine
from wsaios.scheduler.expressions import Cel
from wsaios.sdk.reload.scheduler import load_rules


def check_file(path: str, folder: Path) -> Document:
    """Return the tables of a file, after checking them with their rules and schemas.

    Raises:
        InputError: it gives the line, or the path of the offending key.
    """
    config = read_config(path, folder)
    try:
        load_rules(RuleEngine(expressions=Cel(CEL_STEPS)), config)
    except InvalidInput as error:
        raise InputError(path, error.field, error.reason) from None
    for name, model in config.models.items():
        completed(name, model, config)
    return config.document
