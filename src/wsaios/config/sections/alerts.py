"""The ``[alerts]`` table: thresholds, the webhook, scaling and degraded mode."""

import re
from functools import partial
from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from wsaios.config.convert import check_table, check_variable, convert, key_path
from wsaios.definitions.callbacks import address
from wsaios.kernel.errors import InvalidInput

_Seconds = Annotated[float, msgspec.Meta(ge=0, le=86_400)]
_Threshold = Annotated[float, msgspec.Meta(ge=0, le=1e15)]
_Text = Annotated[str, msgspec.Meta(pattern=r"\A[^\x00]*\Z")]
_FUNCTION: Final = re.compile(r"[\w.]+:[\w.]+")
RULES: Final = ("queue_length", "utilization", "latency")
"""The names of the built-in alerts. Each is a field of `AlertsConfig`."""


class Rule(msgspec.Struct, frozen=True):
    """A built-in alert, which fires once a lane's value has been `above` a threshold `for_s` seconds.

    Attributes:
        above: The threshold: a number of ready tasks, a share of the slots, or milliseconds.
        for_s: How long the value must stay above the threshold before the alert fires.
        enabled: Whether the alert can fire.
        degrades: Whether the scheduler enters degraded mode, where that is configured, if the alert lasts.
        lanes: The complete rules of the lanes that differ.
        batches: Whether the rows of batches that make progress count.
    """

    above: _Threshold
    for_s: _Seconds = 15.0
    enabled: bool = True
    degrades: bool = True
    lanes: dict[str, Rule] = {}
    batches: bool = False


class WebhookConfig(msgspec.Struct, frozen=True):
    """Where notifications of alerts go.

    Each message is a JSON object with ``type``, ``timestamp`` and the alert as ``data``. ``type`` is ``alert.firing``,
    ``alert.degraded`` or ``alert.resolved``. Use the ``webhook-id`` to recognize duplicates. Failed deliveries are
    retried for a day, unless the address isn't allowed or the status is a 4xx other than 408, 425 and 429.

    Attributes:
        url: The address that each notification is posted to.
        secret_env: The environment variable with the secret that signs notifications.
        allow_private: Whether the address may be a private one.
    """

    url: str
    secret_env: str = "WSAIOS_ALERT_SECRET"  # noqa: S105  # the variable's name
    allow_private: bool = False


class ScaleConfig(msgspec.Struct, frozen=True):
    """How one lane scales.

    A `command` runs without a shell in the configuration file's directory, with ``{lane}`` and ``{replicas}`` filled
    in. A `function` is called as ``scale(lane, replicas)``, and may be async. If either fails or takes over 60 s, the
    ``scale_hook`` alert fires, and it's retried after `cooldown_s`. Without either, a Celery lane only sets the gauge
    ``wsaios_desired_replicas``. Long calls postpone a scale-in, but not forever, and at least one worker stays while
    any task is running.

    For ``kubectl scale``, the scheduler's pods need four things that the manifests lack: ``kubectl`` in the image,
    ``automountServiceAccountToken: true``, an egress rule for the API server, and a role that allows ``get`` on the
    Deployment ``worker`` and ``patch`` on its ``deployments/scale``.

    Attributes:
        most: The maximum number of workers. A Ray lane has its own.
        least: The minimum number of Celery workers.
        cooldown_s: The minimum time from one change to the next scale-out.
        scale_in_s: How long fewer workers must have been enough before some are removed.
        command: A program and its arguments, which is run to set the number of Celery workers.
        function: A Python function that does the same, as ``MODULE:FUNCTION``.
    """

    most: Annotated[int, msgspec.Meta(ge=1, le=10_000)] | None = None
    least: Annotated[int, msgspec.Meta(ge=0, le=10_000)] | None = None
    cooldown_s: _Seconds = 30.0
    scale_in_s: _Seconds = 300.0
    command: Annotated[tuple[_Text, ...], msgspec.Meta(min_length=1)] | None = None
    function: str | None = None


class DegradeConfig(msgspec.Struct, frozen=True):
    """What degraded mode does.

    Only alerts with ``degrades = true`` lead to this mode, and bulk tasks alone never do. A new leader stays in it,
    unless its own configuration lacks this table, but counts a canary's runs from zero. A canary is only failing if its
    failure rate is also above the oldest version's.

    A fallback model inherits the original's ``system`` and ``schema``, but uses its own ``params`` and cache. Its calls
    count towards the original model's usage and limits. Embedding models and models on remote workers don't fall back.

    Attributes:
        hold_bulk: Whether to start no new work of the bulk class.
        hold_risky: Whether to pause the workflow steps that are marked ``risky``.
        max_hold_s: Held work is released after this long, even if the scheduler has not recovered.
        fallback_models: For a model, the one that answers in its place.
        roll_back_canaries: Whether to roll back a workflow's canary version if it is failing.
        canary_runs: A canary is judged only after it has finished this many runs.
        canary_error_rate: A canary is failing if more than this share of its latest runs failed.
    """

    hold_bulk: bool = True
    hold_risky: bool = True
    max_hold_s: Annotated[float, msgspec.Meta(gt=0, le=86_400)] = 900.0
    fallback_models: dict[str, str] = {}
    roll_back_canaries: bool = True
    canary_runs: Annotated[int, msgspec.Meta(ge=1, le=100)] = 5
    canary_error_rate: Annotated[float, msgspec.Meta(ge=0, lt=1)] = 0.2


class AlertsConfig(msgspec.Struct, frozen=True):
    """The settings of alerts, and of the response to them.

    ``queue_length`` counts the tasks that are ready to start, and not paused or held. ``utilization`` is the share of a
    lane's slots that are in use. ``latency`` is the estimated 95th percentile of the time from ready to started, in
    milliseconds, and it also grows while nothing starts. A single outlier resets neither `for_s` nor `clear_s`. Batches
    that these alerts ignore can still cause a scale-out, which is listed under ``backlog``.

    Alerts are logged and stored in the ledger, so they carry over to the next leader. If no scheduler takes over, a
    firing alert stays listed for up to an hour. Paused triggers don't raise alerts, and skipped times only do so if the
    job depends on its date.

    Attributes:
        enabled: Whether alerts are evaluated.
        interval_s: The time between two samples.
        clear_s: How long a value must be back below its threshold before the alert resolves.
        watch_s: How long an alert may last after the latest scale-out before the scheduler degrades.
        stall_s: How long a batch may go without a finished row, before its rows count like other tasks.
        keep_s: How long a resolved alert is listed.
        triggers: Whether to alert when a trigger is broken or stuck, has dropped a time, or its latest work failed.
    """

    enabled: bool = True
    interval_s: Annotated[float, msgspec.Meta(ge=0.01, le=60)] = 1.0
    clear_s: _Seconds = 30.0
    watch_s: _Seconds = 180.0
    stall_s: _Seconds = 60.0
    keep_s: Annotated[float, msgspec.Meta(ge=1, le=1e9)] = 7 * 86_400.0
    queue_length: Rule = Rule(5000)
    # Busy workers do no harm while the queue is short and the latency low.
    utilization: Rule = Rule(0.85, degrades=False)
    latency: Rule = Rule(1000)
    webhook: WebhookConfig | None = None
    scale: dict[str, ScaleConfig] = {}
    degrade: DegradeConfig | None = None
    triggers: bool = False

    def rule(self, name: str, lane: str) -> Rule:
        """Return the rule of a built-in alert for a lane."""
        rule: Rule = getattr(self, name)
        return rule.lanes.get(lane, rule)


def fallback_warning(config: AlertsConfig) -> str:
    """Return a warning if the rows of a healthy batch can make the fallback models answer, or else an empty text."""
    if not config.enabled or config.degrade is None or not config.degrade.fallback_models:
        return ""
    tables = []
    for name in RULES:
        general: Rule = getattr(config, name)
        of_lanes = {key_path(f"alerts.{name}.lanes", lane): rule for lane, rule in general.lanes.items()}
        for path, rule in {f"alerts.{name}": general, **of_lanes}.items():
            if rule.enabled and rule.degrades and rule.batches:
                tables.append(f"[{path}]")
    if not tables:
        return ""
    remedy = f"set batches = false in {' and '.join(tables)}"
    return f"one long batch can switch all callers to the fallback models, even if no one else waits; {remedy}"


def alerts_config(path: str, section: object) -> AlertsConfig:
    """Validate the ``alerts`` section. Raises `InvalidInput` with the path of the offending key."""
    rules = {name: partial(_rule, name, getattr(AlertsConfig(), name)) for name in RULES}
    return convert(path, section, AlertsConfig, webhook=_webhook, scale=_scale, degrade=_degrade, **rules)


def _rule(name: str, default: Rule, path: str, table: object) -> Rule:
    given = dict(check_table(path, table, Rule.__struct_fields__))
    lanes = check_table(f"{path}.lanes", given.pop("lanes", {}))
    rule = convert(path, msgspec.structs.asdict(default) | given, Rule)
    if name == "utilization" and rule.above >= 1:
        raise InvalidInput(f"{path}.above", f"must be a share below 1, such as 0.85, not {rule.above:g}")
    places = {lane: key_path(f"{path}.lanes", lane) for lane in lanes}
    keys = [key for key in Rule.__struct_fields__ if key != "lanes"]
    return replace(
        rule, lanes={lane: _rule(name, rule, at, check_table(at, lanes[lane], keys)) for lane, at in places.items()}
    )


def _webhook(path: str, table: object) -> WebhookConfig:
    webhook = convert(path, table, WebhookConfig)
    address(f"{path}.url", webhook.url)
    check_variable(f"{path}.secret_env", webhook.secret_env, "the secret", ("whsec_",))
    return webhook


def _scale(path: str, table: object) -> ScaleConfig:
    scale = convert(path, table, ScaleConfig)
    if scale.command is not None and scale.function is not None:
        raise InvalidInput(path, "give either command or function")
    if scale.function is not None and not _FUNCTION.fullmatch(scale.function):
        raise InvalidInput(f"{path}.function", "must have the form MODULE:FUNCTION")
    if scale.most is not None and (scale.least or 0) > scale.most:
        raise InvalidInput(f"{path}.least", f"must not exceed most, which is {scale.most}")
    return scale


def _degrade(path: str, table: object) -> DegradeConfig:
    degrade = convert(path, table, DegradeConfig)
    for model, fallback in degrade.fallback_models.items():
        if fallback in degrade.fallback_models:
            raise InvalidInput(key_path(f"{path}.fallback_models", model), f"{fallback!r} has a fallback itself")
    return degrade
