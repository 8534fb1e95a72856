"""The quick path: a small ``POST /api/v1/tasks`` is answered without an ASGI request, and gets the route's answer.

The process that has the connection takes the request from uvicorn's parser (`protocol`) and decodes it (`collector`).
The scheduler's process checks the submissions of one turn of the event loop, and submits them together (`submitter`).

A submission takes the quick path if:

- its body is valid, is at most 16 KiB, and arrives within 50 ms of its headers;
- it has no query and no ``Expect: 100-continue``, and is not pipelined behind an unanswered request;
- no middleware, root path or tracer needs to see it. Without front ends, ``[traces]`` only affects requests that are
  sampled or continue an existing trace.

Some take it but are handled one at a time, and so gain less:

- model calls, and tasks with an order key or ``depends_on``;
- tasks with an idempotency key, on PostgreSQL;
- anything sent to a standby;
- anything from a tenant with a quota on tasks, bytes, tokens or cost, or with a request limit in Redis.
"""
