"""Celery as a transport for remote lanes: commands are Celery tasks, and reports return over the same broker."""
