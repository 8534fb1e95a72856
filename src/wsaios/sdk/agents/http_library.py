"""The HTTP library of the installed ``openai`` and ``anthropic`` packages.

Their current versions depend on httpx2. If that is not installed, they are older ones, which use httpx.
"""

from importlib.util import find_spec
from typing import TYPE_CHECKING

if TYPE_CHECKING or find_spec("httpx2") is not None:
    import httpx2 as httpx
else:
    import httpx

__all__ = ["httpx"]
