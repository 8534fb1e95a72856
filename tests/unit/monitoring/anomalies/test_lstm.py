"""The LSTM: training with torch, and forecasting without it."""

from random import Random

import pytest

from wsaios.monitoring.anomalies.lstm import Lstm, Weights, inputs_of
from wsaios.monitoring.anomalies.trainer import train_in_child

pytestmark = pytest.mark.slow


def test_plain_python_forecasts_as_torch_does():
    import torch  # noqa: PLC0415

    from wsaios.monitoring.anomalies.lstm_training import export  # noqa: PLC0415

    torch.manual_seed(1)
    layer, output, rng = torch.nn.LSTM(3, 5), torch.nn.Linear(5, 1), Random(1)
    values = [rng.gauss(10, 2) for _ in range(30)]
    rows = torch.tensor([inputs_of((value - 10) / 2, step, 7) for step, value in enumerate(values)])
    lstm = Lstm(Weights(10, 2, 7, *export(layer, output)))
    for value, expected in zip(values, output(layer(rows)[0])[:, 0].tolist(), strict=True):
        lstm.learn(value)
        assert lstm.forecast() == pytest.approx(10 + 2 * expected, abs=1e-4)


def test_a_child_process_trains_a_network_that_predicts_a_pattern():
    values = [100.0 * (step % 6 == 0) for step in range(260)]
    lstm = Lstm(train_in_child(values[:200], 0).result())
    for step, value in enumerate(values):
        assert step < 200 or lstm.forecast() == pytest.approx(value, abs=15)
        lstm.learn(value)


def test_a_failed_training_says_why(monkeypatch):
    monkeypatch.setattr("wsaios.monitoring.anomalies.trainer._COMMAND", ("sh", "-c", "echo no memory >&2; exit 1"))
    with pytest.raises(ChildProcessError, match="no memory"):
        train_in_child([1.0], 0).result()
