"""Verification of JSON Web Tokens with one fixed algorithm, following RFC 8725."""

import asyncio
import os
import time
from collections.abc import Mapping
from http.client import HTTPException
from typing import Any, Final

from wsaios.config.sections.access import JwtConfig
from wsaios.kernel.errors import InvalidInput, MissingExtra, Unauthenticated
from wsaios.server.access.identity import Identity, Role, check_tenant, role_of
from wsaios.system.shielding import shielded

try:
    import jwt
except ImportError as error:
    raise MissingExtra("PyJWT, which verifies JWTs,", "server") from error

LEEWAY_S: Final = 30
_KEYS_MAX_AGE_S: Final = 300.0
_KEY_TYPES: Final = {"RS": "RSA", "PS": "RSA", "ES": "EC", "Ed": "OKP"}
_FETCH_INTERVAL_S: Final = 10.0
"""The shortest time between two downloads of the key set, however many tokens name an unknown key."""

_OWN_ROLES: Final = {role.word: role.word for role in Role}


class JwtVerifier:
    """Turns a JWT into an identity. Keys come only from the configuration, never from an address in the token."""

    def __init__(self, config: JwtConfig) -> None:
        """Read the secret, if the algorithm uses one.

        Raises:
            InvalidInput: the secret is missing or shorter than the algorithm's hash.
        """
        self._config = config
        self._secret = b""
        if config.secret_env is not None:
            self._secret = os.fsencode(os.environ.get(config.secret_env, ""))
            shortest = int(config.algorithm[2:]) // 8
            if len(self._secret) < shortest:
                raise InvalidInput(config.secret_env, f"must be set to a secret of at least {shortest} bytes")
        self._keys: dict[str | None, Any] = {}
        self._fault = ""
        self._fetched_s = self._tried_s = float("-inf")
        self._fetching: asyncio.Task[None] | None = None

    async def verify(self, token: str) -> tuple[Identity, float]:
        """Return the token's identity, and the Unix time at which it expires.

        Raises:
            Unauthenticated: the token is invalid or expired, or lacks a claim.
        """
        config = self._config
        try:
            key = self._secret or await self._key(jwt.get_unverified_header(token).get("kid"))
            claims = jwt.decode(
                token,
                jwt.Key.load(key, config.algorithm),
                algorithms=[config.algorithm],
                issuer=config.issuer,
                audience=config.audience,
                leeway=LEEWAY_S,
                options={"require": ["exp", "sub"]},
            )
            return _identity_of(claims, config), float(claims["exp"]) + LEEWAY_S
        except (jwt.PyJWTError, ValueError, TypeError, OverflowError, RecursionError) as error:
            raise Unauthenticated(f"the token is not valid: {error!s:.200}") from None

    async def _key(self, key_id: str | None) -> Any:
        """Return a signing key. Only a token with an unknown key waits for a download of the key set."""
        now_s = time.monotonic()
        wanted = key_id not in self._keys or now_s - self._fetched_s > _KEYS_MAX_AGE_S
        if wanted and now_s - self._tried_s >= _FETCH_INTERVAL_S and (self._fetching is None or self._fetching.done()):
            self._fetching = asyncio.create_task(asyncio.to_thread(self._fetch))
        if key_id not in self._keys and self._fetching is not None:
            await shielded(self._fetching)
        if key_id not in self._keys:
            raise Unauthenticated(f"the token is not valid: {self._fault or 'its signing key is unknown'}")
        return self._keys[key_id]

    def _fetch(self) -> None:
        """Download the key set. If that fails, the previous keys stay in use."""
        client = jwt.PyJWKClient(self._config.jwks_url or "", cache_jwk_set=False, timeout=5)
        try:
            keys = [key for key in client.get_jwk_set().keys if key.public_key_use in {"sig", None}]
        except jwt.PyJWTError, OSError, ValueError, HTTPException:
            self._fault = "the signing keys cannot be downloaded from jwks_url"
        else:
            # An issuer may publish keys for several algorithms under one ID. Of equal IDs, the last one is kept.
            algorithm = self._config.algorithm
            keys = [key for key in keys if key.key_type == _KEY_TYPES[algorithm[:2]]]
            keys.sort(key=lambda key: key.algorithm_name == algorithm)
            only: dict[str | None, Any] = {None: keys[0].key} if len(keys) == 1 else {}
            self._keys = {**only, **{key.key_id: key.key for key in keys}}
            self._fetched_s = time.monotonic()
            self._fault = ""
        self._tried_s = time.monotonic()


def _identity_of(claims: Mapping[str, Any], config: JwtConfig) -> Identity:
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
