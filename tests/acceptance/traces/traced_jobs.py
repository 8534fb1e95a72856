"""Handlers that open a span and log, for each kind of lane."""

import logging

from opentelemetry import trace

from wsaios import Context, Scheduler


def work(context: Context):
    with trace.get_tracer(__name__).start_as_current_span("own"):
        logging.getLogger("jobs").info("plain %s", "line\nbreak", extra={"rows": 3})
    context.logger.warning("structured", name="x", level="mine", ratio=float("nan"))
    return context.traceparent


async def work_async(context: Context):
    return work(context)


def build():
    app = Scheduler()
    app.add_handler("async", work_async)
    app.add_handler("thread", work)
    app.add_handler("process", work, lane="process")
    return app
