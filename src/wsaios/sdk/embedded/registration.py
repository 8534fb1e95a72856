"""Register handlers and models with a scheduler."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from wsaios.bootstrap.handlers import check_lane, check_preemptible, check_replaced, spec_of
from wsaios.bootstrap.wiring import Wiring
from wsaios.config.lanes import RemoteLane
from wsaios.config.models import ModelConfig
from wsaios.engines.invoke.handlers import Handlers
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.serving.registry import Models, declaration
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import MAX_BATCH_SIZE, MODEL, HandlerSpec
from wsaios.scheduler.planning.calls import (
    ATTEMPT_OPTIONS,
    CALL_DEFAULTS,
    USAGE_OPTIONS,
    check_integer,
    check_name,
    retries,
    seconds,
)
from wsaios.scheduler.planning.limits import of_handler
from wsaios.scheduler.service.service import Service
from wsaios.sdk.embedded.loop_binding import LoopBinding

if TYPE_CHECKING:
    from wsaios.monitoring.traces.export import Exporter

F = TypeVar("F", bound=Callable[..., Any])
_OWN_OPTIONS: Final = ("preemptible", "running", "rates", "learn", "schema")
_HANDLER_OPTIONS: Final = (*ATTEMPT_OPTIONS, *USAGE_OPTIONS, *CALL_DEFAULTS, *_OWN_OPTIONS)


class Registration:
    """Provides `handler`, `add_handler` and `add_model` for `Scheduler`."""

    home: LoopBinding
    _wiring: Wiring
    _service: Service
    _handlers: Handlers
    _models: Models
    _specs: dict[str, HandlerSpec]
    _schemas: dict[str, dict[str, Any] | None]
    _remote: dict[str, RemoteLane]
    _routes: dict[str, str]
    _traces: "Exporter | None"
    _started: bool

    def handler(
        self,
        name: str | None = None,
        *,
        lane: str | None = None,
        batch_size: int | None = None,
        max_wait_s: float = 0.01,
        **options: Any,
    ) -> Callable[[F], F]:
        """Return a decorator that registers a function as a handler.

        Args:
            name: defaults to the function's name.
            lane: by default, coroutines run on the event loop and plain functions in threads. With ``"process"``, a
                plain function runs in a worker process, which imports it by name.
            batch_size: makes the handler batched: it takes a list of at most this many argument dicts, and returns one
                result for each.
            max_wait_s: how long a partial batch waits for more rows, counted from its oldest row.
            **options: any of the following.

        - Defaults for its tasks, as in `submit`: `max_attempts`, `timeout_s`, `backoff_initial_s`, `backoff_factor`,
          `backoff_max_s`, `delivery`, `priority`, `delay_s`, `concurrency_key`, `concurrency_limit`.
        - `resources`: the amounts that a call holds while it runs, by unit.
        - `costs`: the amounts that a task consumes from rate limits, by unit.
        - `running`: the maximum number of its tasks that run at a time.
        - `rates`: rate limits by unit, such as ``{"requests": "60/m"}``.
        - `learn`: True or a `Learn`, to adapt the number of running tasks to refused calls.
        - `preemptible`: True to give a call's slot to better-ranked work of a higher priority class. A coroutine is
          suspended at its next `Context.checkpoint`; a process is terminated, and its task runs again.
        - `schema`: a JSON Schema for the arguments of tasks that arrive over the network. Defaults to one derived from
          the function's annotations.

        Raises:
            InvalidInput: an option is invalid, or the function cannot be a handler.
        """
        if callable(name):
            raise InvalidInput("handler", "needs parentheses: write @scheduler.handler() above the function")

        def register(function: F) -> F:
            called = name or str(getattr(function, "__name__", type(function).__name__))
            self.add_handler(called, function, lane=lane, batch_size=batch_size, max_wait_s=max_wait_s, **options)
            return function

        return register

    def add_handler(
        self,
        name: str,
        function: Callable[..., Any],
        *,
        lane: str | None = None,
        batch_size: int | None = None,
        max_wait_s: float = 0.01,
        **options: Any,
    ) -> None:
        """Register a function as a handler without using a decorator; the arguments are those of `handler`."""
        if batch_size is not None:
            check_integer("batch_size", batch_size, 1, MAX_BATCH_SIZE)
        preemptible = options.pop("preemptible", False)
        schema = checked(options.pop("schema", None), "schema")
        if not isinstance(schema, dict | None):
            raise InvalidInput("schema", f"must be a JSON Schema as a dict, not {type(schema).__name__}")
        limit = of_handler(name, options.pop("running", None), options.pop("rates", None), options.pop("learn", None))
        unknown = set(options) - {*ATTEMPT_OPTIONS, *USAGE_OPTIONS, *CALL_DEFAULTS}
        if unknown:
            raise InvalidInput(
                min(unknown), f"unknown handler option; valid options: {', '.join(sorted(_HANDLER_OPTIONS))}"
            )
        seconds("max_wait_s", max_wait_s, 0.0, 3600.0)
        tries = retries({key: value for key, value in options.items() if key in (*ATTEMPT_OPTIONS, *USAGE_OPTIONS)})
        calls = {key: value for key, value in options.items() if key in CALL_DEFAULTS and value is not None}
        self._service.submissions.check(calls)
        before = self._handlers.get(check_name("name", name))
        handler = self._handlers.add(
            name, function, lane=lane or self._routes.get(name), batched=batch_size is not None
        )
        try:
            kind = check_lane(handler, self._wiring.lanes, self._remote)
            check_preemptible(preemptible, kind)
            check_replaced(before, handler, kind)
        except InvalidInput:
            self._handlers.put_back(name, before)
            raise
        spec = spec_of(handler, kind, batch_size or 1, max_wait_s, tries, calls)
        if preemptible or limit is not None:
            spec = msgspec.structs.replace(spec, preemptible=preemptible, limit=limit)
        self._schemas[name] = schema
        self._register(spec)

    def _register(self, spec: HandlerSpec) -> None:
        self._specs[spec.name] = spec
        if self._wiring.loop.running():
            self._wiring.register_handler(spec)

    def add_model(self, name: str, backend: object = "openai", **options: Any) -> None:
        """Register a model as the handler ``model/NAME``. It is loaded for its first task, and unloaded by `stop`.

        A task gives `prompt` or `messages`, and optionally `system`, `params` and `schema`; its result is the answer's
        text, or with a schema its JSON. A task of an embedding model gives `text`, and its result is the vector. A task
        that gives an OpenAI request as `url` and `body` gets the whole response.

        Args:
            name: also the default for `model`, the name that the server or the Hugging Face Hub knows it by.
            backend: ``"openai"`` for any OpenAI-compatible server, ``"transformers"`` for a model on this machine, or
                your own model as a class, an instance or ``"MODULE:CLASS"``. That needs `generate` or `embed`, which
                takes a list of `ModelInput` and returns a text, a vector or a `ModelOutput` for each. `load` and
                `unload` are optional.
            **options: the keys of a ``[models.NAME]`` table, such as `model`, `base_url`, `system`, `params`,
                `running`, `price`, `batch_size`, `pool_size`, `preload`, and `options` for a class's constructor.

        Raises:
            InvalidInput: an option is invalid, or the name is in use.
        """
        self._add_model(check_name("name", name), *declaration(name, backend, options))

    def _add_model(self, name: str, config: ModelConfig, source: object = None) -> None:
        handler = check_name("name", f"{MODEL}{name}")
        if handler in self._handlers:
            raise InvalidInput("name", f"the model {name!r} is already declared, in code or in the configuration file")
        self._install_model(self._models.add(name, config, source))

    def _install_model(self, model: ServedModel) -> None:
        handler = f"{MODEL}{model.name}"
        self.add_handler(handler, model, batch_size=model.batch_size, running=model.running)
        if self._traces is not None:
            model.trace(self._traces.emit)
        model.limits.publish = self._register
        self._register(model.limits.attach(self._specs[handler]))
        if self._started:
            self._models.preload()
