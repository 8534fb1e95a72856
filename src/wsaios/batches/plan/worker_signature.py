"""Check and convert a batch's rows for a handler that only workers can import."""

from msgspec.structs import replace

from wsaios.batches.plan.options.supplied import Supplied
from wsaios.batches.plan.planner import BatchPlan, prepare
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.reports.batch_progress import HandlerInfo
from wsaios.kernel.tasks.task import MODEL
from wsaios.registry.handler_info import function_stand_in


def planned_for(plan: BatchPlan, info: HandlerInfo) -> BatchPlan:
    """Plan the batch again for the handler that a worker has described. Use only the new plan's rows.

    Raises:
        InvalidInput, InputError: an option or a row does not fit the handler.
    """
    request = plan.request
    batched = info.fields is not None
    if request.batch_size is not None and not batched:
        reason = f"the workers' {request.callee} is not batched; give them " + option("batch_size") + " too"
        raise InvalidInput(option("batch_size"), reason, code="no_effect")
    functions = {
        handler.name: handler.function for handler in plan.registry.handlers if not handler.name.startswith(MODEL)
    }
    functions[request.callee] = function_stand_in(info, batched=batched)
    request = replace(request, batch_size=1 if batched else None, keep_columns=False, into=None)
    supplied = Supplied(rows=plan.file, functions=functions, config=plan.models.config)
    return prepare(request, plan.folder, lambda _: None, lambda _: None, supplied=supplied)
