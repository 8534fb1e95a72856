"""How many calls of a model are kept free for online calls."""

from wsaios.config.sections.models import ModelConfig
from wsaios.kernel.tasks.limit import default_reserve


def online_calls(config: ModelConfig, running: int, *, remote: bool) -> int:
    """Return how many of `running` calls to keep free. `remote` means that the model is on a server.

    By default any other model reserves none, because an idle instance costs far more than an idle connection.
    """
    if config.online_reserved is not None:
        return config.online_reserved
    return default_reserve(running) if remote else 0
