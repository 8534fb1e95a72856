"""Errors of models that run on this machine."""


class InvalidRequest(Exception):
    """The model cannot serve this input. As for a server's status 400, the task fails without a retry."""

    status_code = 400


class ModelError(Exception):
    """A model raised an exception in its worker process."""


class ModelCrashed(Exception):
    """A model's worker process ended while it held this input."""
