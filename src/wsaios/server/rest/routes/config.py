"""The versions of the configuration. A configuration cannot be applied over HTTP."""

from typing import Annotated, Final

import msgspec

from wsaios.kernel.storage.config_version import ConfigVersion
from wsaios.scheduler import requests
from wsaios.server.access.identity import Role
from wsaios.server.rest.parameters import PAGE_SIZE, Page, PageSize, page
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("configuration")


@routes.add("GET", "/config/versions", Role.ADMIN)
async def list_config_versions(
    call: Call, cursor: Annotated[int, msgspec.Meta(ge=0, le=1 << 31)] = 0, limit: PageSize = PAGE_SIZE
) -> Page[ConfigVersion]:
    """List the versions of the configuration without their secrets, newest first."""
    versions = await call.guard.ask(requests.ListConfigVersions(cursor, limit))
    return page(versions, limit, lambda version: str(version.number))
