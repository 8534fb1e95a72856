"""The rules that steer goals."""

from typing import Final

from wsaios.kernel.ports.rules import RuleView
from wsaios.scheduler.api.component_clients import RulesClient
from wsaios.server.access.identity import Role
from wsaios.server.rest.parameters import Page
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("rules")


@routes.add("GET", "/rules", Role.ADMIN)
async def list_rules(call: Call) -> Page[RuleView]:
    """List the leader's rules by name, each with the goals for which it fires."""
    return Page(await RulesClient(call.guard.ask).all())
