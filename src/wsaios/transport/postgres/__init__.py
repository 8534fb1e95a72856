"""Transport through the intake table of a PostgreSQL ledger.

Details of the design in docs/adr/0026:

- Clients validate names, options, parents and keys. Errors that only the leader can detect fail the task.
- Clients claim idempotency keys in their own transaction, and retry instead of blocking on an uncommitted key. The
  leader's keyed submissions use the intake too, so its commits never wait for a client.
- Parents are protected from pruning by a column of the row and, until it commits, by one of 64 shared advisory locks.
  Row locks would block the leader.
- Cancelling a lane or everything marks the rows already in the intake.
- After a broken connection, a client terminates its old session before it checks for its row.
- Requests to the leader use two unlogged tables. Each request records the epoch that took it, so after a crash the
  client knows whether it had started.
- A sequence rate-limits NOTIFY across clients; a user without rights on it is limited alone. For `submit_in`, a
  deferred trigger notifies.
- Waiting clients read outcomes in order of completion (`outcome_by_end`), not task by task.
- The leader reads at most 16 MiB at a time. It favours single tasks, the first rows of each batch, rows that a request
  names, and batches that are running out of rows. A leader with `serves=False` admits nothing.

NOTIFY takes a server-wide lock, so all clients together send only about 20 a second, and a listener that was woken
polls for the next 100 ms. In case a sender died before its NOTIFY, the leader, workers and waiting clients also poll
every 1 to 2 s. Messages between workers and their leader aren't rate-limited.

Live text is pushed with NOTIFY too, in at most 125 statements a second for all readers. Any user of a database can
listen on any channel, so the text is encrypted (AES-SIV) with a key that each client picks.

A batch with an idempotency key, or with options for the whole batch, bypasses the intake and goes to the leader. If
there is none, the client briefly leads the ledger, as it does for a ``cancel`` or an ``emit``. It never replaces an
unresponsive leader that still has its session.
"""
