"""A key that expires, and is therefore taken again from its file, its command or its function.

A command has 60 seconds to finish, and its output is never logged. After status 401 or 403, the request is sent once
more if the key has changed. If the old key used to work and there is no new one yet, a batch waits as in an outage. How
a key is supplied doesn't affect reuse.
"""

import asyncio
import inspect
import shutil
import subprocess
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from wsaios.config.secrets import add_secrets
from wsaios.inference.backend import KeyFunction
from wsaios.inference.endpoints.api_key import ApiKey, Refusal
from wsaios.kernel.errors import ModelUnavailable

KeySource = Path | tuple[str, ...] | KeyFunction
"""A file, the words of a command, or a function."""
_FRESH_S: Final = 30.0
_COMMAND_FRESH_S: Final = 300.0
"""Calls wait while a command runs, and those of the clouds take a second or more."""
_FUNCTION_S: Final = 60.0
_HIDDEN_KEYS: Final = 4
"""An answer to a request that is still running may quote an earlier key."""

_COMMAND_TIMEOUT_S: Final = 60.0
_TRY_IT: Final = "run it yourself to see why, since WSAIOS does not show what it prints"


class RenewedKey(ApiKey):
    """The credentials of an endpoint of `model`. `credentials` is `credentials_of` for that endpoint.

    Raises:
        ModelUnavailable: the source is a file that holds no key.
    """

    is_renewable = True

    def __init__(
        self,
        model: str,
        source: KeySource,
        credentials: Callable[[str], tuple[dict[str, str], list[str], list[str]]],
    ) -> None:
        super().__init__(*credentials(""))
        self._model = model
        self._source = source
        self._credentials = credentials
        self._keys = deque[str](maxlen=_HIDDEN_KEYS)
        self._read_s = 0.0
        self._fresh_s = _COMMAND_FRESH_S if isinstance(source, tuple) else _FRESH_S
        self._problem: ModelUnavailable | None = None
        self._lock = asyncio.Lock()
        if isinstance(source, Path):
            self._use(self._read(source))

    @property
    def account(self) -> object:
        """The key's file, command or model, since the key itself changes."""
        if isinstance(self._source, Path):
            return str(self._source)
        return self._source if isinstance(self._source, tuple) else self._model

    async def refresh(self, refusal: Refusal | None = None) -> bool:
        """Take the key again if it is old or was refused. Concurrent requests share one renewal, even if it fails.

        Raises:
            ModelUnavailable: the source fails, and there is no earlier key that might still work.
        """
        asked_s = time.monotonic() if refusal is None else refusal.sent_s
        if refusal is None and self._keys and asked_s - self._read_s < self._fresh_s:
            return False
        async with self._lock:
            if self._read_s <= asked_s and (refusal is None or refusal.headers == self.headers):
                await self._renew()
        is_new = refusal is None or refusal.headers != self.headers
        if self._problem is not None and not (self._keys and is_new):
            raise self._problem.with_traceback(None)
        return is_new

    async def _renew(self) -> None:
        try:
            self._use(await self._fetch())
        except ModelUnavailable as problem:
            self._problem = problem
            self._read_s = time.monotonic()
        else:
            self._problem = None

    async def _fetch(self) -> object:
        if isinstance(self._source, Path):
            return await asyncio.to_thread(self._read, self._source)
        if isinstance(self._source, tuple):
            return await asyncio.to_thread(_printed_key, self._model, self._source)
        try:
            async with asyncio.timeout(_FUNCTION_S):
                key = await asyncio.to_thread(self._source)
                return await key if inspect.isawaitable(key) else key
        except Exception as error:  # user code
            reason = self.redact_error(f"api_key_function failed: {type(error).__name__}: {error}")
            raise ModelUnavailable(self._model, reason) from error

    def _read(self, file: Path) -> str:
        try:
            return file.read_text("utf-8-sig", errors="replace")
        except OSError as error:
            # The path is not quoted, because it may be a key that was pasted into the wrong place.
            raise ModelUnavailable(self._model, f"api_key_file cannot be read: {error.strerror}") from None

    def _use(self, given: object) -> None:
        key = given.strip() if isinstance(given, str) else ""
        if not (key and key.isascii() and key.isprintable()):
            raise ModelUnavailable(self._model, f"{_demand_on(self._source)} the key as one line of ASCII text")
        self._read_s = time.monotonic()
        if not self._keys or key != self._keys[-1]:
            self._keys.append(key)
            add_secrets(self._keys, source=self.account)
            headers, secrets, private = self._credentials(key)
            # The health checks hold this dict.
            self.headers.update(headers)
            self._hide([*secrets, *self._keys], private)


def _demand_on(source: KeySource) -> str:
    if isinstance(source, Path):
        return "api_key_file must hold"
    return "api_key_command must print only" if isinstance(source, tuple) else "api_key_function must return"


def _printed_key(model: str, words: Sequence[str]) -> str:
    """Return the standard output of a program. This blocks, and uses no shell.

    Nothing that the program prints goes into an error.

    Raises:
        ModelUnavailable: the program cannot be started, fails, or takes too long.
    """
    # On Windows, `az` and `gcloud` are found only with the extension that this adds.
    program = shutil.which(words[0]) or words[0]
    try:
        finished = subprocess.run(  # noqa: S603  # only a node's own file or code can name it
            [program, *words[1:]],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            timeout=_COMMAND_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        reason = f"api_key_command did not end within {_COMMAND_TIMEOUT_S:g} s; {_TRY_IT}"
        raise ModelUnavailable(model, reason) from None
    except OSError as error:
        # The words are not quoted, because they may be a key that was pasted into the wrong place.
        reason = f"the program in api_key_command cannot be started: {error.strerror}"
        raise ModelUnavailable(model, reason) from None
    if finished.returncode:
        raise ModelUnavailable(model, f"api_key_command ended with status {finished.returncode}; {_TRY_IT}")
    return finished.stdout.decode("utf-8-sig", errors="replace")
