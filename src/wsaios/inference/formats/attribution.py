"""Recognise the system block in which Claude Code names its version.

It may change with each request, which would defeat a prefix cache. Servers such as vLLM therefore leave it out.
"""

from typing import Final

_START: Final = "x-anthropic-billing-header:"


def is_attribution(text: str) -> bool:
    """Return whether a text is that block, and nothing more."""
    return text.startswith(_START) and "\n" not in text.strip()
