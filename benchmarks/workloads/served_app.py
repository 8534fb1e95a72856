"""The application that the measure `service.rate.app` passes to ``wsaios serve --app``."""

from benchmarks.measures.throughput import noop_with_text
from wsaios import Scheduler

scheduler = Scheduler()
scheduler.add_handler("benchmarks.measures.throughput:noop_with_text", noop_with_text)
