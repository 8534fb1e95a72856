"""Read one header of a request. Starlette's `Headers` copies them all, and raises an error for a missing one."""

from starlette.types import Scope


def header(scope: Scope, name: bytes) -> str | None:
    """Return the first value of a header, whose name is given in lower case, or None."""
    for key, value in scope["headers"]:
        if key == name:
            return str(value, "latin-1")
    return None
