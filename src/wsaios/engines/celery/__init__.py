"""Celery as a transport for remote lanes: commands are Celery tasks, and reports return over the same broker.

Celery's signals, such as ``task_prerun``, therefore don't mark the start or end of a handler. They fire for
``wsaios.command``, which only delivers calls.
"""
