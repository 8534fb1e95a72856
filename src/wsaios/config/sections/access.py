"""The ``[access]`` table: JWTs, SPIFFE IDs, the request limit and the tenants' quotas."""

import re
from typing import Annotated, Final, Literal
from urllib.parse import urlsplit

import msgspec

from wsaios.config.convert import check_table, check_variable, convert, key_path
from wsaios.definitions.limits import rate_of
from wsaios.kernel.costs.quota import units_of
from wsaios.kernel.costs.usage import Cap
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.limit import EACH, MAX_AMOUNT, TASKS, Limit, Rate
from wsaios.kernel.tasks.task import PRIORITY_MAX, PRIORITY_MIN, TENANT_NAME

_Name = Annotated[str, msgspec.Meta(min_length=1)]
_Count = Annotated[int, msgspec.Meta(ge=0)]
_Amount = Annotated[float, msgspec.Meta(ge=1e-6, le=MAX_AMOUNT)]
_Role = Literal["viewer", "submitter", "operator", "admin"]
_ALGORITHMS: Final = (*(kind + bits for kind in ("HS", "RS", "PS", "ES") for bits in ("256", "384", "512")), "EdDSA")
SPIFFE_ID: Final = re.compile(r"spiffe://[a-z0-9._-]+(/(?!\.\.?(/|$))[A-Za-z0-9._-]+)*")
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")


class JwtConfig(msgspec.Struct, frozen=True, kw_only=True):
    """How JWTs are verified: with a secret for the HS algorithms, otherwise with the keys at `jwks_url`.

    Keycloak puts roles in ``realm_access.roles``, Entra in ``roles``, and Auth0 in ``permissions``. When a token has
    several roles, the highest one applies.

    The server allows 30 seconds of clock skew. It refreshes the issuer's keys every five minutes, and when a token
    refers to an unknown key. The secret for ``HS256``, ``HS384`` or ``HS512`` must be at least 32, 48 or 64 bytes long,
    respectively.

    Attributes:
        algorithm: The only signature algorithm that is accepted, such as ``RS256``, ``ES256`` or ``HS256``.
        issuer: The value that the claim ``iss`` must have.
        audience: The value that the claim ``aud`` must contain.
        secret_env: The environment variable with the secret of an HS algorithm.
        jwks_url: The URL of the issuer's public keys, for any other algorithm.
        tenant_claim: The claim that names the tenant, or a path into a claim.
        role_claim: The claim that holds the roles, or a path into a claim, such as ``realm_access.roles``.
        roles: Our role for each of the issuer's. If it is given, no other role of the issuer counts.
        default_tenant: The tenant of tokens that have no tenant claim.
    """

    algorithm: str
    issuer: _Name
    audience: _Name
    secret_env: str | None = None
    jwks_url: str | None = None
    tenant_claim: _Name = "tenant"
    role_claim: _Name = "role"
    roles: dict[str, _Role] = {}
    default_tenant: str | None = None


class Workload(msgspec.Struct, frozen=True):
    """The tenant and the role of the callers that have a SPIFFE ID.

    Each certificate must have exactly one URI name. If several entries match that name, the most specific one wins. If
    a request also has an API key, the key decides the tenant and role. Browsers always need a key.

    If a renewed certificate's file is missing or half written, or its key doesn't match, WSAIOS logs a warning and
    keeps using the previous files. Encrypted private keys work only for the service itself, and only without gRPC. The
    service asks for the password at startup, and reuses it for renewed keys.

    Attributes:
        tenant: The tenant that the callers act as.
        role: The role that they have.
    """

    tenant: str
    role: _Role


class Quota(msgspec.Struct, frozen=True, kw_only=True):
    """The quotas of one tenant. None means no bound.

    Each server checks submissions against a recent measurement of the tenant's usage, plus whatever that server has
    accepted since. `waiting` applies separately to tasks and to unfinished workflow runs. Data counts towards
    `stored_bytes` until it's pruned or you delete its batch. Task results are always stored, even beyond the quota.

    `running`, `cpu` and `memory_mb` create a limit called ``tenant:NAME``. Deleting the quota leaves this limit in the
    ledger, so remove it with ``wsaios limit remove``.

    A `running` quota of 4 or more reserves an eighth of its slots (at least one) for gateway requests, if their model
    has a reserve too. The reserve is lifted while the tenant runs another task that may be waiting for these calls.

    If you set `max_priority`, the tenant's workflow steps can't raise their priority, and its goals can't have a
    `weight` above 1.

    Attributes:
        waiting: The most unfinished tasks that are not running.
        running: The most calls in progress.
        cpu: The amount of the resource ``cpu`` that its running calls may hold together.
        memory_mb: The amount of the resource ``memory_mb`` that its running calls may hold together.
        stored_bytes: The size of its files, and of its tasks' arguments, results and logs.
        tokens: The tokens that its model calls may use in each `period`.
        cost: What its model calls may cost in each `period`.
        period: A calendar day or month in UTC. By default a month.
        max_priority: The highest priority that it may ask for.
        request_limit: Replaces the general request limit for each of its credentials.
        retry: Whether clients of ``/v1/messages`` are told to wait for the next `period` once `tokens` or `cost` is
            spent. By default true for a day, and false for a month.
    """

    waiting: _Count | None = None
    running: Annotated[int, msgspec.Meta(ge=0, le=1_000_000)] | None = None
    cpu: _Amount | None = None
    memory_mb: _Amount | None = None
    stored_bytes: _Count | None = None
    tokens: _Count | None = None
    cost: Annotated[float, msgspec.Meta(ge=0)] | None = None
    period: Literal["day", "month"] | None = None
    max_priority: Annotated[int, msgspec.Meta(ge=PRIORITY_MIN, le=PRIORITY_MAX)] | None = None
    request_limit: str | None = None
    retry: bool | None = None

    @property
    def cap(self) -> Cap:
        """Its tokens and cost, with their period even if it limits neither."""
        period = self.period or "month"
        return Cap.of(self.tokens, self.cost, period) or Cap(period=period)

    @property
    def allows_retry(self) -> bool:
        """The value of `retry`, or its default for the period."""
        return self.period == "day" if self.retry is None else self.retry


class AccessConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of access control.

    Each server counts requests on its own, in a sliding window. To share the count, install the ``redis`` extra and set
    `redis_url_env`. If Redis goes down, the servers count separately until it's back.

    Attributes:
        request_limit: The requests that one credential may make, such as ``100/s``.
        redis_url_env: The environment variable with the URL of a Redis through which servers share that limit.
        quotas: By tenant; ``*`` applies to each tenant that is not listed.
        spiffe: By SPIFFE ID; one that ends with ``/*`` applies to each ID below it.
    """

    request_limit: str | None = None
    redis_url_env: str | None = None
    jwt: JwtConfig | None = None
    quotas: dict[str, Quota] = {}
    spiffe: dict[str, Workload] = {}

    def limits(self) -> tuple[Limit, ...]:
        """Return the scheduler's limits that enforce the quotas on running work."""
        limits = []
        for tenant, quota in self.quotas.items():
            given = {TASKS: quota.running, "cpu": quota.cpu, "memory_mb": quota.memory_mb}
            running = {unit: float(most) for unit, most in given.items() if most is not None}
            limits.append(Limit(f"tenant:{tenant}", running))
        return tuple(limit for limit in limits if limit.bounds)

    def caps(self) -> dict[str, Cap | None]:
        """Return the scheduler's caps that enforce the quotas on tokens and cost; empty if there are none."""
        caps = {name: quota.cap if units_of(quota.cap) else None for name, quota in self.quotas.items()}
        return caps if any(caps.values()) else {}


def access_config(path: str, table: object) -> AccessConfig:
    """Validate the ``[access]`` table.

    Raises:
        InvalidInput: its `field` is the path of the offending key, starting with `path`.
    """
    given = check_table(path, table)
    quotas = key_path(path, "quotas")
    spiffe = key_path(path, "spiffe")
    for tenant in check_table(quotas, given.get("quotas", {})):
        if tenant != EACH and not re.fullmatch(TENANT_NAME, tenant):
            raise InvalidInput(key_path(quotas, tenant), 'must be the name of a tenant, or "*" for each tenant')
    for name in check_table(spiffe, given.get("spiffe", {})):
        if not SPIFFE_ID.fullmatch(name.removesuffix("/*")):
            reason = "must be a SPIFFE ID such as spiffe://example.org/web, which may end with /*"
            raise InvalidInput(key_path(spiffe, name), reason)
    config = convert(path, given, AccessConfig, jwt=_jwt, quotas=_quota, spiffe=_workload)
    check_variable(key_path(path, "redis_url_env"), config.redis_url_env)
    if config.request_limit is not None:
        request_rate(key_path(path, "request_limit"), config.request_limit)
    default = config.quotas.get(EACH, Quota())
    inherited = {tenant: _over(quota, default) for tenant, quota in config.quotas.items()}
    for tenant, quota in config.quotas.items():
        affected = list(inherited.values()) if tenant == EACH else [inherited[tenant]]
        if quota.retry is not None and all(other.tokens is None and other.cost is None for other in affected):
            raise InvalidInput(key_path(key_path(quotas, tenant), "retry"), "needs a quota of tokens or cost")
    return msgspec.structs.replace(config, quotas=inherited)


def request_rate(field: str, text: str) -> Rate:
    """Parse a request limit, such as ``100/s`` or ``5000/10m``, or raise `InvalidInput`."""
    rate = rate_of(field, text)
    if rate.burst is not None or not all(number >= 1 and number.is_integer() for number in (rate.amount, rate.per_s)):
        raise InvalidInput(field, f"must be whole requests in whole seconds, such as 100/s or 5000/10m, not {text!r}")
    return rate


def _over(quota: Quota, default: Quota) -> Quota:
    own = {name: value for name, value in msgspec.structs.asdict(quota).items() if value is not None}
    return msgspec.structs.replace(default, **own)


def _quota(path: str, table: object) -> Quota:
    quota = convert(path, table, Quota)
    if quota.request_limit is not None:
        request_rate(key_path(path, "request_limit"), quota.request_limit)
    return quota


def _workload(path: str, table: object) -> Workload:
    workload = convert(path, table, Workload)
    if not re.fullmatch(TENANT_NAME, workload.tenant):
        raise InvalidInput(key_path(path, "tenant"), "must be the name of a tenant")
    return workload


def _jwt(path: str, table: object) -> JwtConfig:
    config = convert(path, table, JwtConfig)
    if config.algorithm not in _ALGORITHMS:
        raise InvalidInput(key_path(path, "algorithm"), f"must be one of {', '.join(_ALGORITHMS)}")
    needed, other = ("secret_env", "jwks_url") if config.algorithm.startswith("HS") else ("jwks_url", "secret_env")
    if getattr(config, needed) is None or getattr(config, other) is not None:
        raise InvalidInput(path, f"the algorithm {config.algorithm} needs {needed}, and no {other}")
    check_variable(key_path(path, "secret_env"), config.secret_env)
    if config.default_tenant is not None and not re.fullmatch(TENANT_NAME, config.default_tenant):
        raise InvalidInput(key_path(path, "default_tenant"), "must be the name of a tenant")
    if config.jwks_url is not None and not _is_secure(config.jwks_url):
        raise InvalidInput(key_path(path, "jwks_url"), "must be an https URL, or an http URL on this machine")
    return config


def _is_secure(url: str) -> bool:
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    return bool(parts.hostname) and (
        parts.scheme == "https" or (parts.scheme == "http" and parts.hostname in _LOOPBACK)
    )
