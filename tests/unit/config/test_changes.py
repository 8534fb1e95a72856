"""The tables that reload, and what is stored of a configuration."""

import tomllib

import pytest

from wsaios.config.file import read_config
from wsaios.config.redaction import redacted, restored
from wsaios.kernel.errors import InputError
from wsaios.kernel.tasks.limit import Learn, Limit, Rate


def test_a_limit_has_the_terms_of_the_command(tmp_path):
    text = '[limits."handler:a"]\nrunning = 2\nrate = "60/m"\nlearn = true\n'
    text += '[limits."key:b"]\nrunning.gpu = 0.5\nrate.usd = "5/d"\nlearn.most = 20\n'
    (tmp_path / "wsaios.toml").write_text(text)
    assert list(read_config(None, tmp_path).limits.values()) == [
        Limit("handler:a", {"tasks": 2}, {"requests": Rate(60, 60)}, Learn()),
        Limit("key:b", {"gpu": 0.5}, {"usd": Rate(5, 86_400)}, Learn(most=20)),
    ]


@pytest.mark.parametrize(
    "text, where",
    [
        ("limits.db.running = 1", "limits.db"),
        ('[limits."key:a"]', 'limits."key:a"'),
        ('limits."key:a".running = 1.5', 'limits."key:a".running.tasks'),
        ('limits."key:a".rate.usd = "often"', 'limits."key:a".rate.usd'),
        ('limits."key:a".learn.cut = 2', 'limits."key:a".learn.cut'),
        ('policy.name = "fastest"', "policy.name"),
        ("policy.set.point_s = 1", "policy.set"),
        ('policy = {name = "priority", set.point = 1}', "policy.set.point"),
        ('policy = {name = "priority", set.point_s = 0}', "policy.set.point_s"),
        ("policy.weights.acme = 0", "policy.weights.acme"),
        ("policy = {fair_share = false, weights.acme = 1}", "policy.weights"),
        ("[rules]", "rules"),
    ],
)
def test_an_error_gives_the_path_of_its_key(tmp_path, text, where):
    (tmp_path / "wsaios.toml").write_text(text)
    with pytest.raises(InputError) as caught:
        read_config(None, tmp_path)
    assert caught.value.where == where


@pytest.mark.parametrize(
    "text",
    [
        'lanes.far.broker = "redis://:hunter2@127.0.0.1:6379/0"',
        'celery.app.backend = "redis://me:a@hunter2@127.0.0.1"',
        'models.m.base_url = "http://127.0.0.1/v1?key=hunter2"',
        'models.m.endpoints = [{base_url = "http://127.0.0.1/v1?key=hunter2"}]',
        'models.m.options = {token = "hunter2", client_secret = "hunter2", db.password = "hunter2"}',
        'models.rules.options.headers.X-Own = "hunter2"',
        'alerts.webhook = "https://127.0.0.1/services/hunter2"',
        'alerts.scale.far.command = ["scale", "--to=amqp://me:hunter2@127.0.0.1"]',
    ],
)
def test_a_secret_is_redacted_and_restored_from_the_own_file(text):
    document = tomllib.loads(text)
    assert "hunter2" not in str(redacted(document))
    assert restored(redacted(redacted(document)), document) == document


def test_names_and_ordinary_values_are_kept():
    document = tomllib.loads(
        'models.token = {api_key_env = "KEY", base_url = "http://127.0.0.1/v1", params.max_tokens = 5}\n'
        'limits."key:secret".rate.token = "5/s"\naccess.quotas.auth.request_limit = "5/s"'
    )
    assert redacted(document) == document
