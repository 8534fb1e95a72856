"""One connection to a broker, for asyncio. paho reads and writes its socket in a thread."""

import asyncio
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from paho.mqtt.client import Client, MQTTMessage
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

_KEEP_ALIVE_S: Final = 30
_SESSION_S: Final = 7 * 24 * 3600
_MAX_PACKET_BYTES: Final = 16 << 20
_FLUSH_S: Final = 2


class Broker(NamedTuple):
    """Where to connect, as whom, and how many unacknowledged messages to receive."""

    host: str
    port: int
    client_id: str
    in_flight: int
    username: str | None = None
    password: str | None = None
    tls: ssl.SSLContext | None = None


class Message(NamedTuple):
    """A received message. `number` is its packet identifier, which is 0 with QoS 0.

    If it could not be decoded, `unreadable` says why.
    """

    topic: str
    payload: bytes
    number: int = 0
    retained: bool = False
    response_topic: str | None = None
    correlation: bytes | None = None
    unreadable: str = ""


class _Client(Client):
    """Connects in its own thread, and reports why that thread ends."""

    ended: Callable[[str], None]
    skipped: Callable[[Message], None]

    def _handle_publish(self) -> MQTTErrorCode:
        # paho raises for properties that brokers pass on, such as text with a byte order mark. Unless that message is
        # acknowledged, it ends every later connection too.
        try:
            return super()._handle_publish()
        except Exception as error:  # noqa: BLE001  # paho's errors have no common base
            packet = self._in_packet["packet"]
            has_number = self._in_packet["command"] & 0b110
            end = 2 + int.from_bytes(packet[:2])
            number = int.from_bytes(packet[end : end + 2]) if has_number else 0
            self.skipped(Message(packet[2:end].decode(errors="replace"), b"", number, unreadable=repr(error)))
            return MQTTErrorCode.MQTT_ERR_SUCCESS

    def loop_forever(self, timeout: float = 1.0, retry_first_connection: bool = False) -> Any:  # noqa: ARG002, FBT001, FBT002  # paho's signature
        reason = "the connection was closed"
        try:
            super().loop_forever(timeout)
        except Exception as error:  # noqa: BLE001  # nothing that a broker does may end the subscriber
            reason = str(error) or type(error).__name__
        finally:
            if (open_socket := self.socket()) is not None:
                open_socket.close()
            self.ended(reason)


class Connection:
    """Resumes the client's session. It never reconnects, so an acknowledgement cannot reach a later connection.

    Attributes:
        subscribed: Set once the broker has accepted the subscriptions.
        lost: Gets the reason when the connection can no longer be used.
        max_packet_bytes: The largest packet that the broker accepts.
    """

    def __init__(self, broker: Broker, filters: Sequence[str], receive: Callable[[Message], None]) -> None:
        """Start to connect. `receive` is called on the running loop."""
        self._loop = asyncio.get_running_loop()
        self.subscribed = asyncio.Event()
        self.lost: asyncio.Future[str] = self._loop.create_future()
        self.max_packet_bytes = _MAX_PACKET_BYTES
        self._ended = asyncio.Event()
        self._filters = filters
        self._receive = receive
        self._unconfirmed: dict[int, asyncio.Future[ReasonCode | None]] = {}
        client = self._client = _Client(
            CallbackAPIVersion.VERSION2,
            broker.client_id,
            protocol=MQTTProtocolVersion.MQTTv5,
            reconnect_on_failure=False,
            manual_ack=True,
        )
        client.ended = self._on_loop(self._on_ended)
        client.skipped = self._on_loop(receive)
        client.on_connect = self._on_loop(self._on_connect)
        client.on_subscribe = self._on_loop(self._on_subscribe)
        client.on_message = self._on_loop(self._on_message)
        client.on_publish = self._on_loop(self._on_publish)
        client.on_disconnect = self._on_loop(self._on_disconnect)
        client.username_pw_set(broker.username, broker.password)
        if broker.tls is not None:
            client.tls_set_context(broker.tls)
        asked = _properties(
            PacketTypes.CONNECT,
            SessionExpiryInterval=_SESSION_S,
            ReceiveMaximum=broker.in_flight,
            MaximumPacketSize=_MAX_PACKET_BYTES,
        )
        client.connect_async(broker.host, broker.port, _KEEP_ALIVE_S, clean_start=False, properties=asked)
        client.loop_start()

    def acknowledge(self, message: Message) -> None:
        """Let the broker forget a message."""
        if message.number and not self.lost.done():
            self._client.ack(message.number, 1)

    def publish(self, topic: str, payload: bytes, correlation: bytes | None) -> asyncio.Future[ReasonCode | None]:
        """Send JSON with QoS 1. The future gets the broker's answer, or None if the connection is lost first."""
        answer: asyncio.Future[ReasonCode | None] = self._loop.create_future()
        if self.lost.done():
            answer.set_result(None)
        else:
            given = _properties(PacketTypes.PUBLISH, ContentType="application/json", CorrelationData=correlation)
            self._unconfirmed[self._client.publish(topic, payload, 1, properties=given).mid] = answer
        return answer

    async def close(self) -> None:
        """Send what is queued, and disconnect. The broker keeps the session."""
        self._lose("the connection was closed")
        if not self._ended.is_set():
            self._client.disconnect()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._ended.wait(), _FLUSH_S)

    def _on_loop(self, function: Callable[..., None]) -> Callable[..., None]:
        def call(*arguments: Any) -> None:
            with suppress(RuntimeError):  # the loop has closed
                self._loop.call_soon_threadsafe(function, *arguments)

        return call

    def _on_connect(self, client: Client, _data: Any, _flags: Any, code: ReasonCode, granted: Properties) -> None:
        if code.is_failure:
            self._lose(f"the broker refused the connection: {code}")
        elif self.lost.done():
            client.disconnect()
        else:
            self.max_packet_bytes = getattr(granted, "MaximumPacketSize", _MAX_PACKET_BYTES)
            options = SubscribeOptions(1, noLocal=True, retainHandling=SubscribeOptions.RETAIN_DO_NOT_SEND)
            client.subscribe([(topic_filter, options) for topic_filter in self._filters])

    def _on_subscribe(self, _client: Client, _data: Any, _number: int, codes: list[ReasonCode], _given: Any) -> None:
        for topic, code in zip(self._filters, codes, strict=False):
            if code.value != 1:
                self._lose(f"the broker refused to subscribe to {topic} with QoS 1: {code}")
        if not self.lost.done():
            self.subscribed.set()

    def _on_message(self, _client: Client, _data: Any, message: MQTTMessage) -> None:
        topic, data = (getattr(message.properties, name, None) for name in ("ResponseTopic", "CorrelationData"))
        number = message.mid if message.qos else 0
        self._receive(Message(message.topic, bytes(message.payload), number, bool(message.retain), topic, data))

    def _on_publish(self, _client: Client, _data: Any, number: int, code: ReasonCode, _given: Any) -> None:
        answer = self._unconfirmed.pop(number, None)
        if answer is not None and not answer.done():
            answer.set_result(code)

    def _on_disconnect(self, _client: Client, _data: Any, flags: Any, code: ReasonCode, _given: Any) -> None:
        if flags.is_disconnect_packet_from_server:
            self._lose(f"the broker closed the connection: {code}")

    def _on_ended(self, reason: str) -> None:
        self._lose(reason)
        self._ended.set()

    def _lose(self, reason: str) -> None:
        if not self.lost.done():
            self.lost.set_result(reason)
        while self._unconfirmed:
            if not (answer := self._unconfirmed.popitem()[1]).done():
                answer.set_result(None)


def _properties(packet: int, **values: object) -> Properties:
    properties: Properties = Properties(packet)  # type: ignore[no-untyped-call]  # paho lacks these types
    for name, value in values.items():
        if value is not None:
            setattr(properties, name, value)
    return properties
