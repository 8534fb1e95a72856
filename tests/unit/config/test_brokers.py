"""The addresses of brokers, and messages that are too large for one."""

import pytest

import wsaios
from wsaios.engines.celery import pieces
from wsaios.kernel.errors import CallerError

LANE = '[lanes.far]\nengine = "celery"\n'
APP = '[celery.team]\ntasks = ["add"]\nslots = 1\nbroker = "amqp://127.0.0.1:1"\n'


@pytest.mark.parametrize(
    "text, value, message",
    [
        (LANE + 'broker_env = "ADDRESS"', "", "lanes.far.broker_env: the environment variable ADDRESS is not set"),
        (LANE + 'broker_env = "ADDRESS"', "amqp://me:1/sesame@127.0.0.1", "ADDRESS must be an address.*percent-encode"),
        (LANE + 'broker = "amqp://me:a;sesame@127.0.0.1"', "", "percent-encode"),
        (LANE + 'broker_env = "amqp://me:sesame@127.0.0.1"', "", "must be the name of an environment variable"),
        (LANE + 'broker_env = "ADDRESS"\nbroker = "amqp://127.0.0.1:1"', "", "either this key or broker_env"),
        (APP + 'backend_env = "ADDRESS"', "amqp://me:sesame@127.0.0.1", "celery.team.backend_env.*such as redis://"),
        (APP, "", "celery.team.backend: must be an address"),
    ],
)
def test_an_unusable_address_is_refused_without_its_password(tmp_path, monkeypatch, text, value, message):
    monkeypatch.setenv("ADDRESS", value)
    (tmp_path / "wsaios.toml").write_text(text)
    with pytest.raises(CallerError, match=message) as raised:
        wsaios.Scheduler("sqlite:///:memory:", config=tmp_path / "wsaios.toml")
    assert "sesame" not in str(raised.value)


def test_interleaved_pieces_are_joined_and_a_message_with_a_gap_is_dropped(monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_BYTES", 2)
    delivered = []
    receive = pieces.joining(delivered.append)
    first, second, broken = map(pieces.split, (b"abcde", b"fgh", b"ijklmn"))
    for piece in (first[0], broken[0], second[0], first[1], broken[2], *pieces.split(b"op"), second[1], first[2]):
        receive(piece)
    assert delivered == [b"op", b"fgh", b"abcde"]
