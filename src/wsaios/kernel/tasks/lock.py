"""What the holder of a named lock and the scheduler agree on."""

from typing import Final, Literal

LockVerb = Literal["acquire", "renew", "release"]
MIN_LEASE_S: Final = 1.0
MAX_LEASE_S: Final = 86_400.0
