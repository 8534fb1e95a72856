"""Alerts, and the actions taken in response."""

from typing import Final

from wsaios.kernel.monitoring.alert import AlertList
from wsaios.scheduler import requests
from wsaios.server.access.identity import Role
from wsaios.server.rest.parameters import PAGE_SIZE, PageSize
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("alerts")


@routes.add("GET", "/alerts", Role.ADMIN)
async def list_alerts(call: Call, limit: PageSize = PAGE_SIZE) -> AlertList:
    """List the alerts that are firing, and up to `limit` resolved ones, newest first. They concern all tenants."""
    return await call.guard.ask(requests.ListAlerts(limit))
