"""The fields with which a chat carries Anthropic's own format, between the gateway and the anthropic backend.

Chat cannot express all that Claude reads and writes, and Claude signs its thinking together with all before it.
"""

from typing import Final

NATIVE_REQUEST: Final = "anthropic_native"
"""True in a request whose messages and tools have Anthropic's format. Its answer has one of the other two fields."""
NATIVE_MESSAGE: Final = "anthropic_message"
"""In a chat message: Anthropic's whole message. It is a JSON text, so that estimates do not count the answer twice."""
NATIVE_EVENTS: Final = "anthropic_events"
"""In the delta of a chunk: a list of Anthropic's events, also as a JSON text."""
