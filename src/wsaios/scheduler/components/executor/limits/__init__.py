"""Concurrency, rate and resource limits.

`Limiters` holds one `Limiter` for each limit, which counts its usage. `LimitArbiter` decides which window may use free
capacity, and keeps the others in a `WaitList`.

Details of the design in docs/adr/0037:

- `burst` selects a token bucket, stored in the same format as a sliding window. A refund acts as if the amount had
  never been taken; otherwise many refunds would release many bursts.
- A failed micro-batch is bisected by the core, not the engine, so that the rate counts each half.
"""
