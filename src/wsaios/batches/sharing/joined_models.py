"""The handlers with which the scheduler of a batch serves the commands that join it."""

from collections.abc import Collection

from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.sharing.row_models import RowModels
from wsaios.batches.sharing.run_needs import HandlerNeed, Needs, digest_of_declared, plugins_of, take_on
from wsaios.bootstrap.interpreter import TUNING
from wsaios.bootstrap.wiring import Wiring
from wsaios.config.file import Config
from wsaios.config.sections.models import ModelConfig
from wsaios.inference.serving.cache import ANSWERS
from wsaios.kernel.tasks.task import MODEL, HandlerSpec
from wsaios.registry.registry import Registry
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.api.records import Records


class JoinedModels:
    """Offers the handlers of a plan, and adds the models that other commands bring.

    Attributes:
        registry: Those models, apart from the plan's own, whose key and summary they must not affect.
        specs: All handlers.
    """

    def __init__(self, plan: BatchPlan, wiring: Wiring, answers: Dispatcher, row_models: RowModels) -> None:
        self._row_models = row_models
        self._plan = plan
        self._wiring = wiring
        self.specs = plan.registry.specs
        self.registry = Registry(Config(plan.folder), plan.registry.lanes, wiring.log, routes={})
        self.registry.handlers = plan.registry.handlers
        self.registry.connect(self._publish, Records(answers.ask, ANSWERS))

    def refusal(self, needs: Needs) -> str:
        """Return why no handler of this process can serve a command, or else an empty text."""
        if self._plan.on_workers:
            return "it runs on workers"
        if needs.plugins != plugins_of(self._plan.models.config):
            return "it has other plugins"
        if self._row_models.called and self.has_other_row_models(needs):
            return "its function calls models that are declared with other settings"
        return "it runs only batches, and workflows whose steps all call a model's server" if needs.setup else ""

    def has_other_row_models(self, needs: Needs) -> bool:
        """Return whether a command's functions could call models that it declares differently from this one."""
        return bool(needs.row_models) and needs.row_models != digest_of_declared(self._row_models.config, needs.salt)

    async def provide(self, need: HandlerNeed, salt: str, in_use: Collection[str]) -> str:
        """Get a handler ready. Return why that is not possible, or else an empty text."""
        name = need.name
        plan = self._plan
        of_rows = self._row_models.registry
        if of_rows is not None and name in of_rows.specs:
            return await take_on(of_rows, need, None, salt)
        is_own = name in plan.registry.specs and name not in self.registry.specs
        if not is_own and name not in in_use and name not in self._row_models.called:
            if need.model is None:
                return f"it does not have {name}"
            self._install(need, need.model)
        reason = await take_on(plan.registry if is_own else self.registry, need, plan.revisions.get(name), salt)
        TUNING.expect_requests(plan.models.concurrent_requests + self.registry.models.concurrent_requests)
        return reason

    def _publish(self, spec: HandlerSpec) -> None:
        self._plan.registry.specs[spec.name] = spec
        self._wiring.register_handler(spec)

    def _install(self, need: HandlerNeed, settings: ModelConfig) -> None:
        """Register a model, in place of one that no run uses any more."""
        registry = self.registry
        name = need.name.removeprefix(MODEL)
        registry.models.start()
        registry.models.retire(name)
        registry.handlers.put_back(need.name, None)
        model = registry.models.add(name, settings)
        registry.install_model(model, need.options, lane=need.lane, batch_size=need.batch_size)
