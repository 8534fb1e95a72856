"""Deliver notifications of alerts, in order and at least once, signed according to Standard Webhooks."""

import asyncio
import os
from collections.abc import Sequence
from contextlib import aclosing
from typing import Final
from urllib.parse import urlsplit

import msgspec

from wsaios.bootstrap.settings import private_hosts
from wsaios.bootstrap.wiring import Wiring
from wsaios.config.redaction import REDACTED
from wsaios.config.sections.alerts import WebhookConfig
from wsaios.engines.callback import TIMEOUT_S, keys_of, signed
from wsaios.engines.http.errors import CallRefused, StatusFailed
from wsaios.engines.private_hosts import ALL_HOSTS
from wsaios.kernel.errors import InvalidInput, WsaiosError
from wsaios.kernel.monitoring.alert import Alert
from wsaios.kernel.reports.views import moment
from wsaios.kernel.storage.record import Record, RecordChange
from wsaios.scheduler.service.admin.alerts import ALERTS

_OUTBOX: Final = "outbox/"
_KEEP_US: Final = 86_400_000_000
FIRST_RETRY_S: Final = 1.0
_LAST_RETRY_S: Final = 60.0


def signing_keys(config: WebhookConfig) -> tuple[bytes, ...]:
    """Return the keys in the environment. Raises `InvalidInput` if there is none, or one is malformed."""
    try:
        keys = keys_of(os.environ.get(config.secret_env, ""))
    except InvalidInput:
        keys = ()
    if not keys:
        make = 'make one with  echo "whsec_$(openssl rand -base64 32)"'
        reason = f"the environment variable {config.secret_env} must hold a secret; {make}"
        raise InvalidInput("alerts.webhook.secret_env", reason)
    return keys


def notifications(events: Sequence[tuple[str, Alert]], now_us: int) -> list[RecordChange]:
    """Return the records that queue these events. Write them in one commit with their alerts."""
    return [
        RecordChange(
            ALERTS,
            f"{_OUTBOX}msg_{now_us:014x}{index:05x}",
            msgspec.json.encode({"type": event, "timestamp": moment(now_us), "data": alert}),
            now_us + _KEEP_US,
        )
        for index, (event, alert) in enumerate(events)
    ]


class Webhook:
    """Sends the queued notifications, including those that an earlier leader left. `config` may change at any time."""

    def __init__(self, wiring: Wiring) -> None:
        self.config: WebhookConfig | None = None
        self._wiring = wiring
        self._sending: asyncio.Task[None] | None = None
        self._queued = False

    def wake(self) -> None:
        """Send what is queued, in the background."""
        self._queued = True
        if self.config is not None and (self._sending is None or self._sending.done()):
            self._sending = asyncio.create_task(self._send_all())

    async def close(self) -> None:
        """Stop sending. What is left stays queued."""
        sending = self._sending
        self._sending = None
        if sending is not None:
            sending.cancel()
            await asyncio.wait([sending])

    async def _send_all(self) -> None:
        records = self._wiring.service.records
        retry_s = FIRST_RETRY_S
        while self._queued and (config := self.config) is not None:
            self._queued = False
            try:
                for record in await records.scan(ALERTS, _OUTBOX, "", 1, descending=False):
                    await self._send(config, record)
                    await records.write([RecordChange(ALERTS, record.key, None)])
                    self._queued = True
                    retry_s = FIRST_RETRY_S
            except WsaiosError as error:
                reason = _without_path(error, config.url)
                self._wiring.log.warning("an alert could not be sent yet", retry_s=retry_s, reason=reason)
                await asyncio.sleep(retry_s)
                self._queued = True
                retry_s = min(_LAST_RETRY_S, 2 * retry_s)

    async def _send(self, config: WebhookConfig, record: Record) -> None:
        """Post a notification. Give it up, and return, if another attempt would fail in the same way."""
        from wsaios.engines.http.action import HttpAction  # noqa: PLC0415  # httpx is slow to import

        wiring = self._wiring
        message = record.key.removeprefix(_OUTBOX)
        headers = signed(signing_keys(config), message, wiring.clock.now_us() // 1_000_000, record.value)
        private = ALL_HOSTS if config.allow_private else private_hosts(wiring.settings)
        try:
            async with aclosing(HttpAction(private=private)) as client:
                await client.post(config.url, record.value, headers, timeout_s=TIMEOUT_S, allow_private=True)
        except (CallRefused, InvalidInput, StatusFailed) as error:
            if isinstance(error, StatusFailed) and not error.permanent:
                raise
            reason = _without_path(error, config.url)
            self._wiring.log.error("an alert could not be sent", reason=reason)  # noqa: TRY400  # not a `logging` logger


def _without_path(error: Exception, url: str) -> str:
    """Return an error's text without the path of `url`, which is the secret of a chat service's webhook."""
    path = urlsplit(url).path
    return str(error).replace(path, f"/{REDACTED}") if path.strip("/") else str(error)
