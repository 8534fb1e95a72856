"""Front ends: child processes of ``wsaios serve`` that take its HTTP connections. They hold no ledger and no limits.

They exit with the leader, and on SIGTERM get the time for draining to finish their requests. They work with either
database and on a standby, but not on Windows. The port for metrics stays in the leader.
"""
