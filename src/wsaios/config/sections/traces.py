"""The ``[traces]`` table, and the standard OpenTelemetry variables, which override it."""

from collections.abc import Mapping
from typing import Annotated, Final

import msgspec

from wsaios.config.convert import convert
from wsaios.config.sections.cluster import check_url
from wsaios.kernel.errors import InvalidInput

_RATIOS: Final = {"always_on": "1", "always_off": "0", "traceidratio": None}


class TracesConfig(msgspec.Struct, frozen=True):
    """Where traces go.

    Attributes:
        endpoint: The base URL of an OTLP/HTTP collector. Without one, tracing is off.
        sample_ratio: The share of new traces that are recorded. A caller's trace keeps the caller's decision.
    """

    endpoint: str | None = None
    sample_ratio: Annotated[float, msgspec.Meta(ge=0, le=1)] = 1.0


def traces_config(path: str, section: object) -> TracesConfig:
    """Validate the ``traces`` section. Raises `InvalidInput` with the path of the offending key."""
    config = convert(path, section, TracesConfig)
    if config.endpoint is None:
        return config
    return TracesConfig(check_url(f"{path}.endpoint", config.endpoint), config.sample_ratio)


def export_target(config: TracesConfig, environ: Mapping[str, str]) -> tuple[str, float] | None:
    """Return the URL that spans are posted to and the sample ratio; None if tracing is off.

    Raises:
        InvalidInput: names a variable whose value is invalid or not supported.
    """

    def word(name: str) -> str:
        return environ.get(f"OTEL_{name}", "").strip().lower()

    base = environ.get("OTEL_EXPORTER_OTLP_ENDPOINT") or config.endpoint
    url = environ.get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") or (base and f"{base.rstrip('/')}/v1/traces")
    exporters = (word("TRACES_EXPORTER") or "otlp").replace(" ", "").split(",")
    if not url or word("SDK_DISABLED") == "true" or "otlp" not in exporters or word("TRACES_SAMPLER") == "always_off":
        return None
    if (word("EXPORTER_OTLP_TRACES_PROTOCOL") or word("EXPORTER_OTLP_PROTOCOL")) not in {"", "http/protobuf"}:
        raise InvalidInput("OTEL_EXPORTER_OTLP_PROTOCOL", "only http/protobuf is supported")
    if not url.lower().startswith(("http://", "https://")):
        raise InvalidInput("OTEL_EXPORTER_OTLP_ENDPOINT", "must start with http:// or https://")
    sampler = word("TRACES_SAMPLER").removeprefix("parentbased_")
    if not sampler:
        return url, config.sample_ratio
    if sampler not in _RATIOS:
        raise InvalidInput("OTEL_TRACES_SAMPLER", f"must be {', '.join(_RATIOS)}, or one of these after parentbased_")
    try:
        ratio = float(_RATIOS[sampler] or word("TRACES_SAMPLER_ARG") or 1)
    except ValueError:
        ratio = -1
    if not 0 <= ratio <= 1:
        raise InvalidInput("OTEL_TRACES_SAMPLER_ARG", "must be a number from 0 to 1")
    return url, ratio
