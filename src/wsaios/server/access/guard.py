"""`Guard`: a responder that applies the rules for one identity."""

import asyncio
from collections.abc import Awaitable
from typing import Any

from wsaios.scheduler.requests import Request, RunDefinition
from wsaios.server.access.audit import AuditEntry
from wsaios.server.access.caller import Caller
from wsaios.server.access.identity import Role
from wsaios.server.access.rules import NEVER, RULES, decides_approval
from wsaios.server.access.viewers import Inputless, workflow_outline
from wsaios.system.shielding import shielded


class Guard(Caller):
    """Answers the requests of one identity. Like a connection, it owns the uploads and streams that it opens."""

    async def ask[A](self, request: Request[A]) -> A:
        """Check a request, and return its answer.

        Raises:
            Forbidden: the role is too low, or the request is not allowed over the network.
            QuotaExceeded: the tenant's quota is used up; the error says when to retry.
            WsaiosError: as for any responder. Another tenant's work is reported as unknown.
        """
        rule = RULES.get(type(request), NEVER)
        self.require(rule.role)
        answer: Awaitable[A] = rule.answer(self, request)
        if self.is_viewer and rule.for_viewers is not None:
            shown: A = await rule.for_viewers(Inputless(self, request), await answer)
            return shown
        if rule.audit is None and not rule.audits_itself:
            return await answer

        async def audited() -> A:
            reply = await answer
            change = rule.audit and rule.audit(request)
            if change and (self.identity.role >= Role.OPERATOR or decides_approval(request)):
                await self.audit(*change)
            return reply

        # A caller must not avoid the log by disconnecting once the change is made.
        task = asyncio.ensure_future(audited())
        task.add_done_callback(_retrieve_exception)
        return await shielded(task)

    async def definition_or_outline(self, version: str) -> bytes:
        """Return a workflow's definition or, for a viewer, only its graph."""
        return await workflow_outline(self, version) if self.is_viewer else await self.ask(RunDefinition(version))

    async def audit_log(self, tenant: str = "", before: str = "", limit: int = 100) -> list[AuditEntry]:
        """Return the audit entries of an admin's tenant, newest first. A global admin gets those of any or all."""
        self.require(Role.ADMIN)
        return await self._log.entries(self.tenant_filter(tenant), before, limit)


def _retrieve_exception(task: asyncio.Future[Any]) -> None:
    if not task.cancelled():
        task.exception()
