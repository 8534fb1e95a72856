"""Work out which extras a command line needs, so that one error names all that are missing."""

import os
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal

from wsaios.kernel.errors import InputError, InvalidInput, MissingExtra, WsaiosError

if TYPE_CHECKING:
    from wsaios.config.file import Config
    from wsaios.config.sections.models import ModelConfig

# The modules whose absence shows that an extra is not installed.
_MODULES: Final = {
    "addresses": ("fsspec",),
    "celery": ("celery",),
    "classifier": ("sklearn",),
    "documents": ("pypdf", "markdownify", "bs4", "lxml"),
    "embeddings": ("numpy", "tokenizers", "safetensors", "threadpoolctl", "huggingface_hub"),
    "grpc": ("grpc", "grpc_health", "grpc_reflection"),
    "kafka": ("aiokafka",),
    "metrics": ("prometheus_client",),
    "mqtt": ("paho",),
    "ocr": ("rapidocr", "onnxruntime"),
    "parquet": ("pyarrow",),
    "plugins": ("yaml", "packaging"),
    "postgres": ("asyncpg",),
    "prices": ("genai_prices",),
    "ray": ("ray",),
    "reload": ("watchfiles",),
    "schema": ("jsonschema_rs",),
    "server": ("fastapi", "fastapi_offline", "uvicorn"),
    "traces": ("opentelemetry", "opentelemetry.sdk", "opentelemetry.exporter"),
    "transformers": ("torch", "transformers", "sentence_transformers"),
    "workflows": ("cel", "jsonschema_rs", "yaml", "watchfiles"),
}
# A definition is searched as text, because the library that parses it may be one of those that are missing.
_MODEL_OF_STEP: Final = re.compile(r"""\bmodel["']?\s*:\s*["']?([\w:./-]+)""")


@dataclass(frozen=True, kw_only=True)
class Needs:
    """What a command was asked to use. None stands for an option that was not given.

    Attributes:
        role: decides which tables of the configuration the command uses. A ``scheduler`` offers all declared models.
        flags: for some extras, whether the command's flags need them.
        inputs: the files, folders, patterns and addresses that it reads.
        definition: the file of the workflow that it runs.
        priced: the models whose price is on the command line.
    """

    role: Literal["batch", "workflow", "scheduler", "worker"] = "batch"
    ledger: str | None
    flags: Mapping[str, object]
    config: str | None = None
    inputs: Sequence[str | None] = ()
    out: str | None = None
    models: Sequence[str | None] = ()
    cheap_model: str | None = None
    has_examples: bool = False
    definition: str | None = None
    base_url: str | None = None
    max_cost: float | None = None
    priced: Sequence[str | None] = ()

    def extras(self) -> Iterator[str]:
        """Yield the extras, some of them repeatedly. This lists the folders among the inputs."""
        from wsaios.config.file import FILE_NAME
        from wsaios.inference.weights import BUILT_IN
        from wsaios.ledger.location import is_service, ledger_url
        from wsaios.ledger.postgres.driver.address import is_postgres

        yield from (extra for extra, is_needed in self.flags.items() if is_needed)
        url = ledger_url(self.ledger)
        if self.role != "worker" and is_postgres(url):
            yield "postgres"
        for name in filter(None, self.inputs):
            yield from _extras_of_input(name)
        if self.out is not None and self.out.lower().endswith(".parquet"):
            yield "parquet"
        if self.role != "worker" and is_service(url):
            return
        yield from self._extras_of_models()
        if self.cheap_model in BUILT_IN or (self.has_examples and BUILT_IN.keys() & self.models):
            yield "classifier"
        if self.role != "batch":
            yield from self._extras_of_tables(_text(self.config or FILE_NAME))

    def _extras_of_models(self) -> Iterator[str]:
        from wsaios.config.sections.models import LOCAL_FORM, ON_SERVER, OPENAI, TRANSFORMERS, ModelConfig, backend_in
        from wsaios.inference.weights import BUILT_IN, MINILM_EXTRA

        config = _valid_config(self.config)
        for name in self._model_names(config):
            model = config.models.get(name) or ModelConfig(backend=backend_in(name) or OPENAI, base_url=self.base_url)
            if name in BUILT_IN:
                yield MINILM_EXTRA
            elif name.startswith(LOCAL_FORM) or model.backend == TRANSFORMERS:
                yield TRANSFORMERS
            elif self.max_cost is not None and name not in self.priced and model.backend in ON_SERVER:
                yield from _extras_of_price(name, model, config)

    def _model_names(self, config: Config) -> set[str]:
        """Return the models that this process would load or call."""
        from wsaios.config.sections.lanes import remote_lanes

        names = {*filter(None, [*self.models, self.cheap_model]), *_MODEL_OF_STEP.findall(_text(self.definition))}
        if self.role == "scheduler":
            names |= set(config.models)
        if self.role == "worker":
            return names
        on_workers = {handler for lane in remote_lanes(config.lanes).values() for handler in lane.handlers}
        return {name for name in names if f"model/{name}" not in on_workers}

    def _extras_of_tables(self, text: str) -> Iterator[str]:
        # A malformed file gets its own error once the extras are installed.
        with suppress(tomllib.TOMLDecodeError, AttributeError):
            tables = tomllib.loads(text)
            if tables.get("traces", {}).get("endpoint"):
                yield "traces"
            if "plugins" in tables:
                yield "plugins"
            if self.role == "worker":
                return
            engines = [lane.get("engine") for lane in tables.get("lanes", {}).values()]
            yield from (extra for extra in ("celery", "ray") if extra in engines)
            if "celery" in tables:
                yield "celery"
            if "server" in self.flags:
                yield from (extra for extra in ("kafka", "mqtt") if extra in tables)


@contextmanager
def naming_missing_extras(needs: Needs) -> Iterator[None]:
    """Add the other extras that are needed and missing to an error of the block that asks for one extra."""
    try:
        yield
    except MissingExtra as error:
        if others := _missing(needs) - {error.extra}:
            raise _with_others(error, others, needs) from error
        raise
    except InvalidInput as error:
        missing = _missing(needs) if error.code == "no_price" else set()
        if "prices" in missing and (others := missing - {"prices"}):
            what = "genai-prices, which --max-cost needs unless you give each model's price,"
            raise _with_others(MissingExtra(what, "prices"), others, needs) from error
        raise


def _missing(needs: Needs) -> set[str]:
    return {extra for extra in needs.extras() if not all(map(find_spec, _MODULES[extra]))}


def _with_others(error: MissingExtra, others: set[str], needs: Needs) -> MissingExtra:
    from wsaios.inference.weights import BUILT_IN, MINILM, MINILM_EXTRA, MULTILINGUAL, base_of, pull_command

    bases = {base_of(name) for name in (*needs.models, needs.cheap_model) if name in BUILT_IN}
    model = MULTILINGUAL if MULTILINGUAL in bases else MINILM
    then = pull_command(model) if MINILM_EXTRA in others else error.then
    return MissingExtra(error.what, error.extra, then, others=sorted(others))


def _extras_of_input(name: str) -> Iterator[str]:
    from wsaios.tables.documents.reading import HTML_SUFFIXES, suffix_of
    from wsaios.tables.files.addresses import is_address, without_credentials
    from wsaios.tables.files.listing import Listing

    names = [without_credentials(name)]
    if is_address(name):
        yield "addresses"
    else:
        with suppress(InputError):
            names = Listing([name]).names
    suffixes = set(map(suffix_of, names))
    if ".parquet" in suffixes:
        yield "parquet"
    if suffixes & {".pdf", ".docx", *HTML_SUFFIXES}:
        yield "documents"


def _extras_of_price(name: str, model: ModelConfig, config: Config) -> Iterator[str]:
    """Yield ``prices`` if the model has no price of the user's, and may have a published one."""
    from wsaios.inference.endpoints.server import endpoints_of
    from wsaios.inference.published_prices import is_public
    from wsaios.inference.serving.pricing import own_price

    is_hosted = any(is_public(endpoint.base_url) for endpoint in endpoints_of(name, model))
    if is_hosted and own_price(name, model, config) is None:
        yield "prices"


def _valid_config(name: str | None) -> Config:
    """Return the configuration, or an empty one if it cannot be read."""
    from wsaios.config.file import Config, read_config

    try:
        return read_config(name, Path.cwd())
    except WsaiosError:
        return Config(Path.cwd())


def _text(name: str | None) -> str:
    """Return the text of a file, or nothing if it cannot be read."""
    if name is not None and os.path.isfile(name):  # noqa: PTH113  # `Path` raises for an overlong name
        with suppress(OSError):
            return Path(name).read_text(encoding="utf-8", errors="replace")
    return ""
