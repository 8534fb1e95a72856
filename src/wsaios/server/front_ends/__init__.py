"""Front ends: child processes of ``wsaios serve`` that take its HTTP connections. They hold no ledger and no limits.

They exit with the leader, and on SIGTERM get ``--drain`` seconds to finish their requests. They work with either
database and on a standby, but not on Windows. ``--metrics-port`` stays in the leader.
"""
