"""A table ``options`` with the retry, timeout and delivery options of tasks."""

from wsaios.config.convert import check_table
from wsaios.definitions.calls import ATTEMPT_OPTIONS, retries
from wsaios.kernel.errors import InvalidInput


def check_attempt_options(path: str, table: object) -> None:
    """Raise `InvalidInput`, with the path of the key, unless every option is known and valid."""
    options = check_table(path, table, ATTEMPT_OPTIONS)
    try:
        retries(options)
    except InvalidInput as error:
        raise InvalidInput(f"{path}.{error.field}", error.reason) from None
