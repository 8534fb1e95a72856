"""Train the LSTM forecaster with torch. As a program, it reads ``[values, season]`` as JSON and prints the weights."""

import sys
from collections.abc import Sequence
from statistics import fmean, pstdev
from typing import Any, Final

import msgspec
import torch

from wsaios.monitoring.anomalies.lstm import Weights, inputs_of

_HIDDEN: Final = 16
_WINDOW: Final = 64
_BATCH: Final = 16
_UPDATES: Final = 300
_LEARNING_RATE: Final = 0.02
_HELD_OUT: Final = 0.2
_UPDATES_PER_CHECK: Final = 10


def train(values: Sequence[float], season: int) -> Weights:
    """Fit a network to predict each value from the earlier ones. The same values give the same weights.

    The last fifth is held out, and the weights that predict it best are returned.
    """
    mean = fmean(values)
    scale = pstdev(values) or abs(mean) or 1.0
    rows = torch.tensor([inputs_of((value - mean) / scale, step, season) for step, value in enumerate(values)])
    split = round(len(values) * (1 - _HELD_OUT))
    windows = rows[:split].unfold(0, _WINDOW + 1, 1).transpose(1, 2)
    torch.set_num_threads(1)
    torch.manual_seed(0)
    layer = torch.nn.LSTM(rows.shape[1], _HIDDEN, batch_first=True)
    output = torch.nn.Linear(_HIDDEN, 1)
    parameters = [*layer.parameters(), *output.parameters()]
    optimizer = torch.optim.Adam(parameters, _LEARNING_RATE)

    def loss(batch: Any, first: int) -> Any:
        # Huber's loss, so that an incident in the training data does not dominate.
        forecasts = output(layer(batch[:, :-1])[0])[:, first:, 0]
        return torch.nn.functional.huber_loss(forecasts, batch[:, first + 1 :, 0], delta=0.5)

    checked: list[tuple[float, Weights]] = []
    for update in range(1, _UPDATES + 1):
        optimizer.zero_grad()
        loss(windows[torch.randint(len(windows), (_BATCH,))], 0).backward()
        torch.nn.utils.clip_grad_norm_(parameters, 1.0)
        optimizer.step()
        if not update % _UPDATES_PER_CHECK:
            with torch.no_grad():
                held_out = loss(rows[None, split - _WINDOW :], _WINDOW - 1).item()
                checked.append((held_out, Weights(mean, scale, season, *export(layer, output))))
    return min(checked, key=lambda checkpoint: checkpoint[0])[1]


def export(layer: Any, output: Any) -> tuple[list[list[float]], list[float]]:
    """Return the `gates` and `output` of `Weights`."""
    bias = (layer.bias_ih_l0 + layer.bias_hh_l0)[:, None]
    gates = torch.cat([layer.weight_ih_l0, layer.weight_hh_l0, bias], dim=1)
    return gates.tolist(), torch.cat([output.weight[0], output.bias]).tolist()


if __name__ == "__main__":
    given = msgspec.json.decode(sys.stdin.buffer.read(), type=tuple[list[float], int])
    sys.stdout.buffer.write(msgspec.json.encode(train(*given)))
