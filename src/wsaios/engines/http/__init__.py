"""Outbound HTTP calls, protected against server-side request forgery (SSRF)."""

from wsaios.engines.http.action import HttpAction
from wsaios.engines.http.errors import (
    CallRefused,
    CallTimedOut,
    HttpCallFailed,
    ReplyRefused,
    StatusFailed,
    TooManyRequests,
    Unreachable,
)

__all__ = [
    "CallRefused",
    "CallTimedOut",
    "HttpAction",
    "HttpCallFailed",
    "ReplyRefused",
    "StatusFailed",
    "TooManyRequests",
    "Unreachable",
]
