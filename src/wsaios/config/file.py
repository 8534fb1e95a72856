"""Read ``wsaios.toml``."""

import tomllib
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from wsaios.config.convert import Parser, check_table, convert, key_path
from wsaios.config.files.documents import read_document
from wsaios.config.secrets import add_settings
from wsaios.config.sections.access import AccessConfig, access_config
from wsaios.config.sections.alerts import AlertsConfig, alerts_config
from wsaios.config.sections.anomalies import AnomaliesConfig, anomalies_config
from wsaios.config.sections.celery_apps import CeleryApp, celery_config, with_app_lanes
from wsaios.config.sections.cluster import ClusterConfig, cluster_config
from wsaios.config.sections.expressions import ExpressionsConfig
from wsaios.config.sections.kafka import KafkaConfig, kafka_config
from wsaios.config.sections.lanes import LaneConfig, lanes_config, with_file
from wsaios.config.sections.ledger import LedgerConfig
from wsaios.config.sections.model_prefixes import declared_model
from wsaios.config.sections.models import ModelConfig, PoolConfig
from wsaios.config.sections.mqtt import MqttConfig, mqtt_config
from wsaios.config.sections.payloads import PayloadsConfig
from wsaios.config.sections.plugins import PluginsConfig
from wsaios.config.sections.prices import Price, check_one_currency
from wsaios.config.sections.scheduling import PolicyConfig, limits_config, policy_config, rules_config
from wsaios.config.sections.traces import TracesConfig, traces_config
from wsaios.definitions.calls import check_name
from wsaios.kernel.costs.quota import ConfiguredQuota, units_of
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.tasks.limit import Limit

FILE_NAME: Final = "wsaios.toml"


class Config(msgspec.Struct, frozen=True):
    """The validated file.

    Attributes:
        folder: Contains the file, and is searched first for the modules that it names.
        document: Its tables as they were written.
    """

    folder: Path
    models: dict[str, ModelConfig] = {}
    model_pool: PoolConfig = PoolConfig()
    prices: dict[str, Price] = {}
    access: AccessConfig = msgspec.field(default_factory=AccessConfig)
    lanes: dict[str, LaneConfig] = {}
    celery: dict[str, CeleryApp] = {}
    cluster: ClusterConfig | None = None
    plugins: PluginsConfig | None = None
    traces: TracesConfig = TracesConfig()
    alerts: AlertsConfig | None = None
    anomalies: AnomaliesConfig | None = None
    limits: dict[str, Limit] = {}
    policy: PolicyConfig = PolicyConfig()
    rules: tuple[object, ...] = ()
    file_name: str = FILE_NAME
    document: dict[str, Any] = {}
    mqtt: MqttConfig | None = None
    payloads: PayloadsConfig = PayloadsConfig()
    ledger: LedgerConfig = LedgerConfig()
    kafka: dict[str, KafkaConfig] = {}
    expressions: ExpressionsConfig = ExpressionsConfig()

    @property
    def own_prices(self) -> list[Price | None]:
        """The prices of ``[prices]`` and of the models."""
        return [*self.prices.values(), *(model.price for model in self.models.values())]

    @property
    def file_quotas(self) -> dict[str, ConfiguredQuota]:
        """The quotas on tokens and cost, by tenant or ``*``, each with the units that its own table sets."""
        tables = self.document.get("access", {}).get("quotas", {})
        return {
            tenant: ConfiguredQuota(
                quota.cap, tuple(unit for unit in units_of(quota.cap) if unit in tables.get(tenant, ()))
            )
            for tenant, quota in self.access.quotas.items()
        }

    @property
    def file(self) -> Path:
        """The file, which may not exist."""
        return self.folder / self.file_name


def read_config(path: str | Path | None, folder: Path) -> Config:
    """Read the file at `path`, relative to `folder`. Without a path, read ``wsaios.toml`` if `folder` has one.

    Raises:
        InputError: the file cannot be read or is invalid. The error gives the line, or the path of the key.
    """
    source = FILE_NAME if path is None else str(path)
    file = folder / source
    try:
        text = read_document(file, source)
    except InputError as error:
        if path is None and isinstance(error.__cause__, FileNotFoundError):
            return Config(folder)
        raise
    return parse_config(parse_toml(text, source), source, file.parent, file.name)


def parse_toml(text: str, source: str) -> dict[str, Any]:
    """Parse TOML, or raise an `InputError` that names `source` and the line."""
    try:
        return tomllib.loads(text)
    except RecursionError:
        raise InputError(source, "", "is nested too deeply") from None
    except tomllib.TOMLDecodeError as error:
        raise InputError(source, "", f"is not valid TOML: {error}") from None


def parse_config(document: dict[str, Any], source: str, folder: Path, file_name: str = FILE_NAME) -> Config:
    """Validate the tables of a file in `folder`, or raise an `InputError` that names `source` and the key's path."""
    try:
        check_table("", document, _SECTIONS)
        tables = {name: _SECTIONS[name](name, table) for name, table in document.items()}
        config = Config(folder, file_name=file_name, document=document, **tables)
        check_one_currency("prices", config.own_prices)
        add_settings(document)
        return msgspec.structs.replace(
            config, lanes=with_app_lanes(with_file(config.lanes, config.file), config.celery)
        )
    except InvalidInput as error:
        raise InputError(source, error.field, error.reason) from None


def _models(path: str, section: object) -> dict[str, ModelConfig]:
    models = {}
    for name, table in check_table(path, section).items():
        key = key_path(path, name)
        models[check_name(key, name)] = declared_model(key, name, check_table(key, table))
    return models


def _prices(path: str, section: object) -> dict[str, Price]:
    return {name: convert(key_path(path, name), table, Price) for name, table in check_table(path, section).items()}


_SECTIONS: Final[dict[str, Parser]] = {
    "limits": limits_config,
    "policy": policy_config,
    "rules": rules_config,
    "models": _models,
    "access": access_config,
    "model_pool": partial(convert, kind=PoolConfig),
    "prices": _prices,
    "lanes": lanes_config,
    "celery": celery_config,
    "cluster": cluster_config,
    "plugins": partial(convert, kind=PluginsConfig),
    "traces": traces_config,
    "alerts": alerts_config,
    "anomalies": anomalies_config,
    "mqtt": mqtt_config,
    "kafka": kafka_config,
    "ledger": partial(convert, kind=LedgerConfig),
    "expressions": partial(convert, kind=ExpressionsConfig),
    "payloads": partial(convert, kind=PayloadsConfig),
}
"""The parser of each top-level table. Each is a field of `Config`."""
