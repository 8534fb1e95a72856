"""How the commands of batches and workflows share a ledger: one owns it, and the others join it or wait.

The joining command sends its model settings, with salted digests of its keys and code, and waits if they don't match
the leader's. The leader starts a command's work only while that command is connected (`RestrictToWork`). A joined
workflow runs its own Python and `command` steps (docs/adr/0079).

A command can't join if the leader lacks its model or function, has higher limits, or has other keys, servers, settings
or plugins. A workflow that does more than call model servers only joins another with the same directory and
configuration. Runs with remote workers or on PostgreSQL never join.

A workflow that is only waiting hands the ledger over to another workflow, so both need the same
``WSAIOS_CALLBACK_SECRET``. A batch that can't join waits until that workflow ends, unless a worker was started before
both.
"""
