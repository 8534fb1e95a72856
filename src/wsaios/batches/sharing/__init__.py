"""How the commands of batches and workflows share a ledger: one owns it, and the others join it or wait.

The joining command sends its model settings, with salted digests of its keys and code, and waits if they don't match
the leader's. The leader starts a command's work only while that command is connected (`RestrictToWork`). A joined
workflow runs its own Python and `command` steps (docs/adr/0079).
"""
