import pytest

from wsaios.config.file import read_config
from wsaios.config.sections.alerts import fallback_warning
from wsaios.kernel.errors import InputError


def read(folder, text):
    (folder / "wsaios.toml").write_text(f"[alerts]\n{text}")
    return read_config(None, folder).alerts


def test_a_lane_inherits_what_it_does_not_set(tmp_path):
    config = read(tmp_path, "latency = { for_s = 60, lanes.gpu.above = 5000 }")
    rules = [config.rule("latency", lane) for lane in ("gpu", "default")]
    assert [(rule.above, rule.for_s) for rule in rules] == [(5000, 60), (1000, 60)]
    assert (config.queue_length.above, config.utilization.above, config.watch_s) == (5000, 0.85, 180)


@pytest.mark.parametrize(
    "text, error",
    [
        ("utilisation.above = 0.5", "alerts.utilisation.*did you mean utilization"),
        ("utilization.lanes.gpu.above = 85", r"alerts.utilization.lanes.gpu.above.*such as 0\.85"),
        ("latency.above = nan", "alerts.latency.above"),
        ("latency = 5", "alerts.latency.*must be a table"),
        ("latency.lanes.a.lanes.b.above = 1", "alerts.latency.lanes.a.lanes.*unknown key"),
        ("interval_s = 0", "alerts.interval_s"),
        ("webhook.url = 'ftp://host/hidden'", "alerts.webhook.url"),
        ("webhook = { url = 'https://host', secret_env = 'whsec_hidden' }", "not the secret"),
        ("scale.far.command = 'kubectl scale'", "alerts.scale.far.command.*expected `array`"),
        ("scale.far = { command = ['a'], function = 'b:c' }", "either command or function"),
        ("scale.far = { least = 3, most = 2 }", "alerts.scale.far.least"),
        ("degrade.fallback_models = { a = 'b', b = 'a' }", "fallback_models.a.*has a fallback itself"),
    ],
)
def test_an_invalid_table_is_refused_with_its_key(tmp_path, text, error):
    with pytest.raises(InputError, match=error) as raised:
        read(tmp_path, text)
    assert "hidden" not in str(raised.value)


@pytest.mark.parametrize(
    "rule, table",
    [
        ("", ""),
        ("latency.above = 500", ""),
        ("latency = { above = 500, batches = true }", "[alerts.latency]"),
        ("latency.lanes.gpu.batches = true", "[alerts.latency.lanes.gpu]"),
        ("queue_length = { batches = true, degrades = false }", ""),
        ("utilization = { batches = true, degrades = true }", "[alerts.utilization]"),
    ],
)
def test_a_warning_names_each_rule_by_which_a_batch_brings_in_the_fallback(tmp_path, rule, table):
    warning = fallback_warning(read(tmp_path, f"degrade.fallback_models.large = 'small'\n{rule}"))
    assert warning.rpartition("set batches = false in ")[2] == table
    assert not fallback_warning(read(tmp_path, f"degrade = {{}}\n{rule}"))
