"""The addresses of brokers, and messages that are too large for one."""

import ssl

import pytest

import wsaios
from wsaios.config.addresses.broker_address import parse_address
from wsaios.config.addresses.brokers import address_of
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


def test_repeated_pieces_do_not_lose_their_message(monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_BYTES", 2)
    delivered = []
    receive, parts = pieces.joining(delivered.append), pieces.split(b"abcde")
    for piece in (*parts[:2], *parts):
        receive(piece)
    assert delivered == [b"abcde"]


@pytest.mark.parametrize(
    "url, options, tls",
    [
        (
            "redis://me:a%3Bb@far/2?health_check_interval=9",
            {"password": "a;b", "db": 2, "health_check_interval": 9},
            False,
        ),
        ("redis://far/2?db=3", {"host": "far", "port": 6379, "db": 3}, False),
        ("rediss://far?ssl_cert_reqs=CERT_NONE", {"ssl_cert_reqs": ssl.CERT_NONE}, True),
        ("rediss://far?ssl_cert_reqs=required", {"ssl_cert_reqs": ssl.CERT_REQUIRED}, True),
        ("redis+socket:///run/redis.sock?virtual_host=4", {"path": "/run/redis.sock", "db": 4}, False),
        ("unix://:word@/run/redis.sock?db=4", {"path": "/run/redis.sock", "db": 4, "password": "word"}, False),
        ("sentinel://:word@a;sentinel://b:7/5?master_name=m", {"db": 5, "password": "word", "master_name": "m"}, False),
        ("pyamqp://far//?ssl=1&connect_timeout=3", {"connect_timeout": 3}, True),
    ],
)
def test_addresses_are_read_as_celery_and_redis_py_write_them(url, options, tls):
    address = parse_address(url)
    assert options.items() <= address.options.items()
    assert address.tls == tls


@pytest.mark.parametrize(
    "url, message",
    [
        ("redis://far?visibility_timeout=9", "unsupported option 'visibility_timeout'"),
        ("amqp://far?health_check_interval=9", "unsupported option 'health_check_interval'"),
        ("rediss://far?ssl_cert_reqs=sesame", "ssl_cert_reqs must be required"),
        ("redis://far?socket_timeout=0.5", "socket_timeout must be a number of at least 2"),
        ("redis://far?ssl_cert_reqs=none", "needs TLS"),
        ("rediss://far?ssl_ca_certs=/no/such.pem", "cannot read /no/such.pem"),
        ("redis://far/jobs", "number of a Redis database"),
        ("sentinel://:sesame@a;sentinel://b", "must name the primary"),
        ("amqp://a;amqp://b", "only sentinel:// addresses can list several"),
    ],
)
def test_an_option_that_cannot_work_is_refused(url, message):
    with pytest.raises(CallerError, match=message) as raised:
        address_of("broker", url, None)
    assert "sesame" not in str(raised.value)
