"""How many calls of a model are kept free for online calls.

Batch rows outrank new online calls after waiting about 17 hours. Even then, they take at most every second free slot
while an online call is waiting, unless it is a ``flex`` request.
"""

from wsaios.config.sections.models import ModelConfig
from wsaios.kernel.tasks.limit import default_reserve


def online_calls(config: ModelConfig, running: int, *, remote: bool) -> int:
    """Return how many of `running` calls to keep free. `remote` means that the model is on a server.

    By default any other model reserves none, because an idle instance costs far more than an idle connection.
    """
    if config.online_reserved is not None:
        return config.online_reserved
    return default_reserve(running) if remote else 0
