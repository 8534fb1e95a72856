"""Read a caller's tenant and role from the claims of a verified JWT."""

from collections.abc import Mapping
from typing import Any, Final

from wsaios.config.sections.access import JwtConfig
from wsaios.kernel.errors import InvalidInput
from wsaios.server.access.identity import Identity, Role, check_tenant, role_of

_OWN_ROLES: Final = {role.word: role.word for role in Role}


def identity_of(claims: Mapping[str, Any], config: JwtConfig) -> Identity:
    """Return the identity that the claims give. Of several roles the highest counts, and unknown ones are ignored.

    Raises:
        InvalidInput: the claims name no valid tenant, or no known role.
    """
    tenant = _claim(claims, config.tenant_claim)
    if tenant is None and (tenant := config.default_tenant) is None:
        raise InvalidInput(config.tenant_claim, "this claim is missing")
    given = _claim(claims, config.role_claim)
    known = config.roles or _OWN_ROLES
    names = given if isinstance(given, list) else [given]
    roles = [role_of(known[name]) for name in names if isinstance(name, str) and name in known]
    if not roles:
        raise InvalidInput(config.role_claim, "this claim names no role that this service knows")
    return Identity(f"jwt:{claims['sub']}", check_tenant(tenant), max(roles))


def _claim(claims: object, path: str) -> object:
    """Return the value at a path of names joined by dots, or None. A name may itself contain dots, as a URL does."""
    if not isinstance(claims, Mapping):
        return None
    if path in claims:
        return claims[path]
    nested = (_claim(value, path[len(name) + 1 :]) for name, value in claims.items() if path.startswith(f"{name}."))
    return next((value for value in nested if value is not None), None)
