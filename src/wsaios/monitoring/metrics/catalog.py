"""The names, labels and help texts of the Prometheus metrics.

Counters start at 0 each time a process starts, and among the schedulers only the leader's counters grow. No label holds
a tenant or an id. The first 100 handlers appear under their own names, and all further ones share the label value
`(other)`. The same holds for workflows; tenants' workflows with one name share a series.

A remote worker exports `wsaios_slots`, `wsaios_consumer_utilization`, the two `wsaios_worker_*` metrics, and the
`wsaios_gpu_*` metrics of its machine. On Linux, schedulers and workers also export the usual `process_*` metrics.
"""

from typing import Final, NamedTuple


class Description(NamedTuple):
    """The labels and the help text of a metric."""

    labels: tuple[str, ...]
    meaning: str


METRICS: Final = {
    "wsaios_queue_length": Description(
        ("lane",),
        "Tasks that are ready and have not started, including those in paused batches and lanes. Delayed tasks and "
        "tasks that wait for other tasks do not count. A task whose handler or lane is missing counts under the lane "
        "`(none)`. For a very long queue, the value can be up to a minute old.",
    ),
    "wsaios_consumer_utilization": Description(
        ("lane",), "The share of slots in use at the moment of the scrape, from 0 to 1."
    ),
    "wsaios_slots": Description(("lane",), "Calls that can run at a time."),
    "wsaios_message_latency_seconds": Description(
        ("lane",),
        "Histogram of the time from being ready to being dispatched, for each attempt. "
        "A row of a batch counts from its upload.",
    ),
    "wsaios_model_up": Description(
        ("model",),
        "0 while all endpoints of a model are unhealthy, and otherwise 1. It covers the servers that the leader calls "
        "itself, and not those that remote workers call.",
    ),
    "wsaios_model_endpoints_down": Description(("model",), "A model's unhealthy endpoints."),
    "wsaios_model_consecutive_failures": Description(("model",), "A model's failed attempts since its last answer."),
    "wsaios_alerts_firing": Description(("name",), "The scheduler's own firing alerts."),
    "wsaios_trigger_problem": Description(
        ("trigger", "problem"),
        "1 while a trigger needs attention, and otherwise absent. The problem is `broken`, `stuck`, `dropped` or "
        "`failed`. It covers up to 1,000 triggers with problems.",
    ),
    "wsaios_trigger_firings_total": Description(
        ("trigger", "outcome"),
        "A cron trigger's `fired`, `skipped` and `missed` times since it was created. Missed times are counted up to "
        "about 100 per outage. It covers the first 1,000 cron triggers.",
    ),
    "wsaios_spent_quotas": Description((), "Tenants whose quota on tokens or cost is used up."),
    "wsaios_quota_waiting_tasks": Description(
        (), "The tasks that wait for a quota that is used up, summed over all tenants."
    ),
    "wsaios_model_slots": Description(
        ("model",), "Calls of a model that can run at a time. A model is usually full long before its lane is."
    ),
    "wsaios_model_slots_in_use": Description(("model",), "Calls of a model that are running."),
    "wsaios_model_waiting_calls": Description(
        ("model",), "A model's gateway requests, rows and tasks that are ready and have not started."
    ),
    "wsaios_gpu_utilization": Description(
        ("gpu", "name", "uuid"),
        "The share of the time that a visible NVIDIA GPU computes for any process, from 0 to 1. `gpu` is its index. "
        "If the machine has different models, set `CUDA_DEVICE_ORDER=PCI_BUS_ID`, so that CUDA uses the same indices.",
    ),
    "wsaios_gpu_memory_used_bytes": Description(
        ("gpu", "name", "uuid"), "The memory of a GPU that all processes together use."
    ),
    "wsaios_gpu_memory_total_bytes": Description(("gpu", "name", "uuid"), "All the memory of a GPU."),
    "wsaios_mqtt_messages_total": Description(
        ("outcome",), "MQTT messages that were `accepted`, `refused` or `dropped`."
    ),
    "wsaios_mqtt_connected": Description((), "1 while the service is subscribed at the MQTT broker."),
    "wsaios_kafka_records_total": Description(
        ("source", "outcome"),
        "Kafka records that were `accepted`, `refused` or `skipped`. `source` is the table's name.",
    ),
    "wsaios_kafka_lag": Description(
        ("source",), "The records from the committed offsets to the topic's end, as last seen."
    ),
    "wsaios_kafka_unfinished": Description(("source",), "The records that are read and unfinished."),
    "wsaios_kafka_connected": Description(("source",), "1 while the topic is being read."),
    "wsaios_plugin_events_total": Description(
        ("plugin", "event", "outcome"), "Events for hooks: `succeeded`, `failed`, `timed_out` or `dropped`."
    ),
    "wsaios_tasks_finished_total": Description(("handler", "state"), "Finished tasks."),
    "wsaios_runs": Description(("workflow", "state"), "Unfinished workflow runs."),
    "wsaios_runs_finished_total": Description(
        ("workflow", "state"), "Finished runs. A retried run counts each time it ends."
    ),
    "wsaios_run_duration_seconds": Description(
        ("workflow",), "Histogram of the time from a run's start to its first end, with all waits."
    ),
    "wsaios_commit_duration_seconds": Description((), "Histogram of the time that the ledger takes for a commit."),
    "wsaios_tokens_total": Description(
        ("handler", "kind"),
        "Tokens used. The kind is `input` or `output`, or `other` if only the sum of the two was reported.",
    ),
    "wsaios_token_details_total": Description(
        ("handler", "kind"), "How many of the tokens were `cached_input`, `cache_write` or `reasoning`."
    ),
    "wsaios_estimated_calls_total": Description(("handler",), "Calls whose tokens were estimated."),
    "wsaios_cost_total": Description(("handler",), "Cost, in the currency of your prices."),
    "wsaios_workers": Description(("lane", "state"), "Remote workers, and the workers of an application."),
    "wsaios_desired_replicas": Description(("lane",), "Remote workers that a lane which scales should have."),
    "wsaios_leader": Description(
        (),
        "1 if this scheduler is the leader. It is 0 on a standby, and while the scheduler recovers from a failure of "
        "the ledger.",
    ),
    "wsaios_worker_connected": Description((), "1 while a remote worker hears a scheduler."),
    "wsaios_worker_attempts_total": Description(("lane", "outcome"), "Attempts that have finished on a remote worker."),
}
