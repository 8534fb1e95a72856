import pytest

from wsaios.config.sections.traces import TracesConfig, export_target, traces_config
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.monitoring.trace import TraceContext, parse_traceparent

FILE = TracesConfig("http://file:4318", 0.5)
IDS = f"{1:032x}-{0xA:016x}"


@pytest.mark.parametrize(
    "variables, expected",
    [
        ({}, ("http://file:4318/v1/traces", 0.5)),
        ({"OTEL_EXPORTER_OTLP_ENDPOINT": "http://env/"}, ("http://env/v1/traces", 0.5)),
        ({"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://env/in"}, ("http://env/in", 0.5)),
        ({"OTEL_TRACES_SAMPLER": "always_on"}, ("http://file:4318/v1/traces", 1)),
        ({"OTEL_TRACES_SAMPLER": "parentbased_always_off"}, ("http://file:4318/v1/traces", 0)),
        ({"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": ".1"}, ("http://file:4318/v1/traces", 0.1)),
        ({"OTEL_TRACES_SAMPLER": "always_off"}, None),
        ({"OTEL_TRACES_EXPORTER": "none"}, None),
        ({"OTEL_SDK_DISABLED": "TRUE"}, None),
    ],
)
def test_the_variables_override_the_file(variables, expected):
    assert export_target(FILE, variables) == expected


@pytest.mark.parametrize(
    "name, value",
    [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4318"),
        ("OTEL_TRACES_SAMPLER", "xray"),
        ("OTEL_TRACES_SAMPLER_ARG", "nan"),
    ],
)
def test_an_unusable_variable_is_named(name, value):
    with pytest.raises(InvalidInput, match=name):
        export_target(FILE, {"OTEL_TRACES_SAMPLER": "traceidratio", name: value})


@pytest.mark.parametrize("key, value", [("endpoint", "collector:4318"), ("sample_ratio", 2)])
def test_an_invalid_key_is_named(key, value):
    with pytest.raises(InvalidInput, match=f"traces.{key}"):
        traces_config("traces", {key: value})


@pytest.mark.parametrize(
    "text", [f"ff-{IDS}-01", f"00-{IDS}-01-x", f"00-{IDS.upper()}-01", f"00-{0:032x}-{1:016x}-01", f"00-{IDS}-01\n", ""]
)
def test_an_invalid_traceparent_is_ignored(text):
    assert parse_traceparent(text) is None


def test_later_versions_and_other_flags_are_accepted():
    assert parse_traceparent(f"01-{IDS}-03-more") == TraceContext(1, 10, sampled=True)
    assert parse_traceparent(f"00-{IDS}-02") == TraceContext(1, 10, sampled=False)
