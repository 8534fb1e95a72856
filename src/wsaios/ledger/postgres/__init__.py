"""The PostgreSQL implementation of the `Ledger` port. Its driver is optional, so this file imports nothing.

Details of the design in docs/adr/0024:

- Rows travel as one array per column, through `unnest`. Hot statements pass arrays as strings, because the driver
  inspects each element while it holds the GIL.
- The session forces generic plans and disables sequential scans, so a plan made for an empty table stays fast.
"""
