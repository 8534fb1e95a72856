"""OpenTelemetry traces. Only `export` imports the library.

WSAIOS records these spans:

- The route or gRPC method: A REST, OpenAI or gRPC request. Attributes: `http.*`, `url.*` or `rpc.*`.
- `workflow NAME`: A run of a workflow. Its steps are child spans. Attributes: `wsaios.run.id`, `wsaios.tenant`,
  `wsaios.state`.
- `batch HANDLER`: A batch. At most 100 of its rows, evenly spaced, are child spans. Attributes: `wsaios.batch.id`, and
  the number of rows in each state.
- `task HANDLER`, `step ID`: A task, from its submission to its end. In a `foreach` step, only the first 100 items get a
  span. Attributes: `wsaios.task.id`, `wsaios.handler`, `wsaios.tenant`, `wsaios.state`, `gen_ai.usage.cost`.
- `pending`, `queue`, `backoff`, `paused`: The times during which a task waits.
- `attempt`: One attempt, from its dispatch until the scheduler has its outcome. Attributes: `wsaios.state`, the task's
  state after the attempt.
- `process HANDLER`: The part of an attempt that runs on a remote worker. The rest of `attempt` is spent in the broker
  and in writing to the ledger. Attributes: `wsaios.worker.id`, `wsaios.lane`.
- `chat MODEL`, `text_completion MODEL`, `embeddings MODEL`: A call of a declared model. WSAIOS sends this span to the
  model's server as `traceparent`. Attributes: `gen_ai.request.model`, `gen_ai.usage.input_tokens`,
  `gen_ai.usage.output_tokens`, and if they aren't 0, `gen_ai.usage.cache_read.input_tokens`,
  `gen_ai.usage.cache_write.input_tokens` and `gen_ai.usage.reasoning.output_tokens`.
- `execute_tool TOOL`: A call of a tool that is marked with `@step`, or of a Pydantic AI agent's tool. The scheduler
  sends it when it stores the outcome, so the spans that the tool opens are its siblings. Attributes:
  `gen_ai.operation.name`, `gen_ai.tool.name`, `gen_ai.tool.type`.

The children of `context.call` and `call_many` are below the span that is current when you call them, which is usually
the attempt. They follow the sampling decision of the outermost task, batch or run. If that is sampled but their own row
or item has no span, they go below the span that submitted the work, or else start traces of their own.

The `gen_ai.*` names follow OpenTelemetry's conventions for generative AI. Those don't define a cost yet, so WSAIOS uses
the common name `gen_ai.usage.cost`. It's the task's own cost in the currency of your prices, with its failed attempts
and earlier replays, but without its children. A task without a known cost doesn't have it.

A failed span has the kind of failure in `error.type`. A workflow step that only waits for an event gets no span. If a
task is replayed and its history grows beyond 32 changes, its older attempts appear below the span of its first run.

The spans of a task, batch or run are sent when it ends. Their ids come from the ledger, so a trace continues across a
restart or a failover. Only the spans that a killed process had not yet sent are lost.

A caller's sampling flag overrides `sample_ratio`, and an invalid `traceparent` starts a new trace. If the collector is
slow or down, WSAIOS buffers up to 16,384 spans and drops the rest, and shutdown takes at most 2 seconds longer.
"""
