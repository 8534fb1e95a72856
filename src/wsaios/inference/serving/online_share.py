"""How many calls of a model are kept free for online calls."""

from typing import Final

from wsaios.config.models import ModelConfig

_CALLS_PER_RESERVED: Final = 8
_FEWEST_WITH_RESERVE: Final = 4


def online_calls(config: ModelConfig, running: int, *, remote: bool) -> int:
    """Return how many of `running` calls to keep free. `remote` means that the model is on a server.

    By default any other model reserves none, because an idle instance costs far more than an idle connection.
    """
    if config.online_reserved is not None:
        return config.online_reserved
    if not remote or running < _FEWEST_WITH_RESERVE:
        return 0
    return max(1, running // _CALLS_PER_RESERVED)
