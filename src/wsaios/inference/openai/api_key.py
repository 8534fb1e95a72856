"""Read an API key from the environment, and remove it from whatever a server sends back."""

import os
import re
from typing import Any, Final
from urllib.parse import quote

import msgspec

from wsaios.kernel.errors import ModelUnavailable

DEFAULT_VARIABLE: Final = "OPENAI_API_KEY"
_REDACTED: Final = "[redacted]"
_SECRET_CHARS: Final = 12
"""A shorter key may be a placeholder such as ``none`` or ``ollama``, which also occurs in ordinary answers."""


class ApiKey:
    """An API key, or the absence of one."""

    def __init__(self, value: str) -> None:
        self._value = value
        self._secret = value if len(value) >= _SECRET_CHARS else ""
        forms = "|".join(map(re.escape, (value, quote(value, safe=""), value.replace("/", "\\/"))))
        self._pattern = re.compile(forms if self._secret else rf"(?<!\w)(?:{forms})(?!\w)")

    @classmethod
    def from_environment(cls, model: str, variable: str | None, *, required: bool) -> "ApiKey":
        """Read `variable`, which must be set, or else OPENAI_API_KEY, which must be set only if `required`.

        Raises:
            ModelUnavailable: the key is missing, or cannot be sent in a header.
        """
        name = variable or DEFAULT_VARIABLE
        value = os.environ.get(name, "").strip()
        # A name in mixed case may be a key that was pasted into the wrong place.
        shown = f"the environment variable {name if name.isupper() else 'named by api_key_env'}"
        if not value and (required or variable):
            raise ModelUnavailable(model, f"there is no API key; set {shown}")
        if not (value.isascii() and value.isprintable()):
            raise ModelUnavailable(model, f"{shown} contains a line break or a non-ASCII character; copy the key again")
        return cls(value)

    @property
    def headers(self) -> dict[str, str]:
        """The request headers that carry the key."""
        return {"authorization": f"Bearer {self._value}"} if self._value else {}

    def redact_error(self, value: Any) -> Any:
        """Return a copy of a JSON value without the key."""
        if isinstance(value, dict):
            return {self.redact_error(name): self.redact_error(each) for name, each in value.items()}
        if isinstance(value, list):
            return [self.redact_error(each) for each in value]
        return self._pattern.sub(_REDACTED, value) if self._value and isinstance(value, str) else value

    def redact(self, text: str) -> str:
        """Return an answer or a header without the key, unless the key is short enough to be an ordinary word."""
        return text.replace(self._secret, _REDACTED) if self._secret else text

    def redact_response(self, document: Any) -> Any:
        """Return a successful response without the key, on the same terms as `redact`."""
        found = self._secret and self._secret.encode() in msgspec.json.encode(document)
        return self.redact_error(document) if found else document

    def split(self, text: str) -> tuple[str, str]:
        """Split streamed text into a redacted part, and an ending that may be the start of the key."""
        text = self.redact(text)
        for start in range(max(0, len(text) - len(self._secret)), len(text)):
            if self._secret.startswith(text[start:]):
                return text[:start], text[start:]
        return text, ""
