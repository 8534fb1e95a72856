"""Assemble the gRPC server: each method with the role that it needs, the interceptors, health and reflection.

The server pings idle connections every 30 seconds, and clients can ping as often as every 5 seconds.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection

from wsaios.rpc.v1 import workflow_pb2 as pb
from wsaios.server.access.identity import Role
from wsaios.server.rpc import methods
from wsaios.server.rpc.calls import Backend, Call, parsed
from wsaios.server.rpc.interceptors import IDENTITY, Authentication, RateLimit
from wsaios.server.rpc.progress import stream_progress
from wsaios.server.rpc.statuses import abort

SERVICE: Final = pb.DESCRIPTOR.services_by_name["WorkflowService"]
MESSAGE_BYTES: Final = 2 << 20
_MAX_WAITING_CALLS: Final = 20_000
_MAX_CALL_WAIT_S: Final = 300
_OPTIONS: Final = {
    # Otherwise a second server binds the same port without an error, and gets a share of the connections.
    "grpc.so_reuseport": 0,
    "grpc.max_receive_message_length": MESSAGE_BYTES,
    # grpc.aio takes up one call at a time. By default, its core cancels calls once 1,000 wait, and after 30 s.
    "grpc.server.max_pending_requests": _MAX_WAITING_CALLS,
    "grpc.server.max_pending_requests_hard_limit": _MAX_WAITING_CALLS,
    "grpc.server_max_unrequested_time_in_server": _MAX_CALL_WAIT_S,
    # Ping quiet connections, so that proxies keep them and the streams of a vanished client end.
    "grpc.keepalive_time_ms": 30_000,
    "grpc.keepalive_timeout_ms": 20_000,
    "grpc.http2.max_pings_without_data": 0,
    # By default a client that pings more often than every 5 minutes is disconnected.
    "grpc.keepalive_permit_without_calls": 1,
    "grpc.http2.min_ping_interval_without_data_ms": 5_000,
}


class Method(NamedTuple):
    """The least role that may call a method, and its function. That of a stream takes grpcio's context."""

    role: Role
    function: Callable[[Call, Any], Awaitable[Any]]


METHODS: Final = {
    "Start": Method(Role.SUBMITTER, methods.start),
    # `access` requires a submitter for the command to cancel, and an operator to pause and resume.
    "TaskProgressStream": Method(Role.VIEWER, stream_progress),
    "Submit": Method(Role.SUBMITTER, methods.submit),
    "Get": Method(Role.VIEWER, methods.get),
    "Cancel": Method(Role.SUBMITTER, methods.cancel),
}


class RpcServer:
    """A gRPC server on the running event loop. Add ports to `grpc` before `start`."""

    def __init__(self, backend: Backend) -> None:
        interceptors = [Authentication(backend.access, backend.log), RateLimit(backend.access, backend.log)]
        self.grpc = grpc.aio.server(interceptors=interceptors, options=list(_OPTIONS.items()))
        handlers = {method.name: _handler(backend, method) for method in SERVICE.methods}
        self.grpc.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE.full_name, handlers)])
        self._health = health.aio.HealthServicer()
        health_pb2_grpc.add_HealthServicer_to_server(self._health, self.grpc)
        reflection.enable_server_reflection(
            [SERVICE.full_name, health.SERVICE_NAME, reflection.SERVICE_NAME], self.grpc
        )

    async def start(self) -> None:
        """Accept calls."""
        await self._health.set(SERVICE.full_name, health_pb2.HealthCheckResponse.SERVING)
        await self.grpc.start()

    async def stop(self, grace_s: float) -> None:
        """Refuse new calls, and cancel those that take longer than `grace_s` to finish."""
        await self._health.enter_graceful_shutdown()
        await self.grpc.stop(grace_s)


async def _call(backend: Backend, context: Any) -> Call:
    identity = IDENTITY.get()
    certificate = None
    if identity is None:
        certificate = b"".join(context.auth_context().get("x509_pem_cert", ())).decode()
        identity = await backend.access.authenticate(None, certificate)
        await backend.access.throttle(identity)
    return Call(backend, backend.access.guard(identity), dict(context.invocation_metadata()), certificate)


def _handler(backend: Backend, described: Any) -> Any:
    """Return grpcio's handler for a method. It takes and gives bytes."""
    role, function = METHODS[described.name]
    request_type = getattr(pb, described.input_type.name)
    streams = described.client_streaming

    async def answer(request: Any, context: Any) -> Any:
        try:
            call = await _call(backend, context)
            with backend.traced(f"{SERVICE.full_name}/{described.name}", call.metadata):
                call.guard.require(role)
                if streams:
                    return await function(call, context)
                return (await function(call, parsed(request_type, request))).SerializeToString()
        except Exception as error:  # noqa: BLE001  # every failure gets a status
            if context.done() or isinstance(error, grpc.aio.BaseError):
                # The client has gone.
                return None
            return await abort(context, error, backend.log)

    return (grpc.stream_stream_rpc_method_handler if streams else grpc.unary_unary_rpc_method_handler)(answer)
