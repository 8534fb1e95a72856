"""Build any request in `RULES`, with harmless values in the fields that a test doesn't care about."""

import msgspec

from wsaios.kernel.chats.turns import NewMessage
from wsaios.server.access.rules import RULES

GOAL = {"strategies": [{"actions": ["hold"]}]}
VALUES = {
    "handler": "echo",
    "arguments": b"{}",
    "input": b"{}",
    "conditions": b"{}",
    "limit": 10,
    "most": 10,
    "event": "go",
    "verb": "pause",
    "chat": "support",
    "message": NewMessage("support", "Hello"),
}
"""The values of required fields. Any other field gets an empty value of its type."""
VALUES_OF_REQUEST = {
    "AddGoal": {"desc": "another", "options": GOAL},
    "EmitEvent": {"name": "go"},
    "LockAct": {"verb": "acquire", "name": "lock", "holder": "me", "lease_s": 1},
    "RouteOn": {"shares": {1: 100}},
    "SendMessage": {"handler": "answer"},
}
EMPTY_VALUES = {
    "StrType": str,
    "BytesType": bytes,
    "IntType": int,
    "FloatType": float,
    "BoolType": bool,
    "ListType": list,
    "DictType": dict,
}
REQUESTS = {kind.__name__: kind for kind in RULES}


def build(name, /, **given):
    values = {}
    for field in msgspec.structs.fields(REQUESTS[name]):
        if field.required and field.type in RULES:
            values[field.name] = build(field.type.__name__)
        elif field.required:
            kind = type(msgspec.inspect.type_info(field.type)).__name__
            empty = EMPTY_VALUES[kind]() if kind in EMPTY_VALUES else None
            values[field.name] = VALUES.get(field.name, empty)
    return REQUESTS[name](**values | VALUES_OF_REQUEST.get(name, {}) | given)
