"""What the holder of a named lock and the scheduler agree on."""

from typing import Final, Literal

LockVerb = Literal["acquire", "renew", "release"]
MIN_LEASE_S: Final = 1.0
MAX_LEASE_S: Final = 86_400.0
LOCKS: Final = "locks"
"""The record collection of the locks. A key is a JSON array of the tenant and the name, or of a digest of that."""
SERVER_TENANT: Final = "wsaios:server"
"""The tenant of the servers' own locks. No credential can have this name, and access control refuses to act for it."""
