"""One identity's view of the scheduler: the checks that the rules and the gateways share."""

from collections.abc import Mapping
from hashlib import blake2b
from typing import Any, Final, Literal

from wsaios.kernel.errors import Forbidden, UnknownBatch, UnknownRun, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import (
    API_HANDLER,
    CALLBACK_HANDLER,
    DEFAULT_TENANT,
    INTERACTIVE_FROM,
    PRIORITY_MAX,
    HandlerSpec,
)
from wsaios.scheduler.requests import BatchStatusOf, PutRecords, Request, Responder, RunStatus, StatusOf
from wsaios.server.access.audit import ERASED, AuditLog, quoting
from wsaios.server.access.identity import Identity, Role
from wsaios.server.access.quotas import Quotas

Kind = Literal["task", "batch", "run"]
Owners = dict[tuple[Kind, int], str]
"""The tenants of recently seen work, which never change."""
_OWNERS_KEPT: Final = 100_000
_STATUS: Final[dict[Kind, Any]] = {"task": StatusOf, "batch": BatchStatusOf, "run": RunStatus}
_UNKNOWN: Final = {"task": UnknownTask, "batch": UnknownBatch, "run": UnknownRun}


def is_offered(spec: HandlerSpec | None) -> bool:
    """Return whether this is a handler that the owner registered, and may therefore be named over the network.

    That leaves out the built-in handlers, which would fetch any address or sign any payload, and the functions that
    were imported only because a local workflow or trigger names them.
    """
    return spec is not None and not spec.implicit and spec.name not in {API_HANDLER, CALLBACK_HANDLER}


class Caller:
    """Checks what one identity may see and name.

    Attributes:
        forward: answers a request without any check. Only the rules may use it.
        uploads: the open batch uploads by handle. A responder may be shared, so other handles are refused.
        streams: the handles of the open completion streams.
        expected: the rows and bytes that the next upload is known to have at least.
        online: whether this request is an online call, which stays in the interactive class under any quota.
    """

    def __init__(
        self,
        identity: Identity,
        responder: Responder,
        specs: Mapping[str, HandlerSpec],
        quotas: Quotas,
        owners: Owners,
        log: AuditLog,
    ) -> None:
        self.identity = identity
        self.is_global = identity.is_global
        self.is_viewer = identity.role is Role.VIEWER
        self.forward = responder.ask
        self.specs = specs
        self.quotas = quotas
        self.uploads: dict[int, Any] = {}
        self.streams: set[int] = set()
        self.online = False
        self.expected = 0, 0
        self._owners = owners
        self._log = log

    async def audit(self, action: str, target: str) -> None:
        """Log a change that this caller has made."""
        await self._log.add(self.identity, action, target)

    async def audit_until_erased(self, action: str, target: str, owner: str, erased: str = ERASED) -> None:
        """Log a change whose target may be personal data, which becomes `erased` with its `owner` (see `quoting`)."""
        await self.forward(PutRecords(quoting(self.audit_records(action, erased), target, owner)))

    def audit_records(self, action: str, target: str) -> list[RecordChange]:
        """Return the records that log a change by this caller, for a request that stores them with the change."""
        return self._log.records_of(self.identity, action, target)

    def require(self, role: Role) -> None:
        """Raise `Forbidden` unless the caller has at least this role."""
        if self.identity.role < role:
            raise Forbidden(f"this needs the role {role.word}, and the credential has {self.identity.role.word}")

    def require_global(self) -> None:
        """Raise `Forbidden` unless the caller may see and change what all tenants share."""
        if not self.is_global:
            raise Forbidden(f"this concerns all tenants, so it needs an admin of the tenant {DEFAULT_TENANT!r}")

    def expect_upload(self, rows: int, size_bytes: int) -> None:
        """Announce the next upload, so that its quota is reserved whole. Parallel uploads then cannot all fail."""
        self.expected = rows, size_bytes

    def offers(self, handler: str) -> bool:
        """Return whether a handler may be named over the network."""
        return is_offered(self.specs.get(handler))

    @property
    def max_priority(self) -> int:
        """The highest priority that the tenant's quota allows."""
        highest = self.max_priority_of(self.identity.tenant)
        return PRIORITY_MAX if highest is None else highest

    def max_priority_of(self, tenant: str) -> int | None:
        """Return the highest priority that this request may have for a tenant, or None if there is no quota."""
        highest = self.quotas.of(tenant).max_priority
        return max(highest, INTERACTIVE_FROM) if self.online and highest is not None else highest

    async def tenant_of(self, task_id: int) -> str:
        """Return the tenant of a task. Raises `UnknownTask` if that is not one of the caller's."""
        if self.is_global:
            tenant: str = (await self.status("task", task_id)).tenant
            return tenant
        await self.check_task(task_id)
        return self.identity.tenant

    async def check_task(self, task_id: int) -> None:
        """Raise `UnknownTask` if the task belongs to another tenant."""
        await self.check("task", task_id)

    async def check_batch(self, batch_id: int) -> None:
        """Raise `UnknownBatch` if the batch belongs to another tenant."""
        await self.check("batch", batch_id)

    async def check_run(self, run_id: int) -> None:
        """Raise `UnknownRun` if the run belongs to another tenant."""
        await self.check("run", run_id)

    async def check(self, kind: Kind, work_id: int) -> None:
        """Raise the same error for another tenant's work as for work that does not exist."""
        if not self.is_global and self._owners.get((kind, work_id)) != self.identity.tenant:
            await self.status(kind, work_id)

    async def status(self, kind: Kind, work_id: int) -> Any:
        """Return the status of a task, batch or run, unless it belongs to another tenant."""
        request: Request[Any] = _STATUS[kind](work_id)
        view = await self.forward(request)
        if not self.is_global and view.tenant != self.identity.tenant:
            raise _UNKNOWN[kind](encode(work_id, kind))
        self.remember(kind, work_id)
        return view

    def remember(self, kind: Kind, work_id: int) -> None:
        """Note that the work is this tenant's, which saves a ledger query when its result is requested."""
        if not self.is_global:
            if len(self._owners) >= _OWNERS_KEPT:
                self._owners.clear()
            self._owners[kind, work_id] = self.identity.tenant

    def tenant_filter(self, asked: str) -> str:
        """Return the tenant to which a query is limited; empty for all tenants.

        Raises:
            Forbidden: the caller asked for a tenant that is not its own.
        """
        if self.is_global:
            return asked
        if asked and asked != self.identity.tenant:
            raise Forbidden(f"the credential belongs to the tenant {self.identity.tenant!r}, not to {asked!r:.80}")
        return self.identity.tenant

    def token(self, token: str) -> str:
        """Return a client's token or batch key in a form that no other tenant or local client can produce."""
        text = f"{self.identity.tenant}\0{token}".encode(errors="surrogatepass")
        return token and blake2b(text, digest_size=20).hexdigest()

    @property
    def prefix(self) -> str:
        """What precedes the stored names of this caller's workflows, triggers and concurrency keys."""
        return "" if self.is_global else f"{self.identity.tenant}:"
