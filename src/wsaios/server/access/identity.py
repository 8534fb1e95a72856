"""Who makes a request: a subject, its tenant and its role."""

import re
from enum import IntEnum
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import DEFAULT_TENANT, TENANT_NAME

_TENANT: Final = re.compile(TENANT_NAME)


class Role(IntEnum):
    """What a caller may do. Each role includes the lower ones."""

    VIEWER = 1
    SUBMITTER = 2
    OPERATOR = 3
    ADMIN = 4

    @property
    def word(self) -> str:
        """The lower-case name shown to users."""
        return self.name.lower()


class Identity(msgspec.Struct, frozen=True):
    """An authenticated caller. `subject` names the credential, for the audit log and the request limit.

    `name` is what an admin has called the key, if anything.
    """

    subject: str
    tenant: str
    role: Role
    name: str = ""

    @property
    def label(self) -> str:
        """How to show the caller to people. Names need not be unique, so it always has the subject too."""
        return f"{self.name:.100} ({self.subject})" if self.name else self.subject

    @property
    def is_global(self) -> bool:
        """Whether this is an admin of the default tenant, who sees every tenant and changes what they share."""
        return self.role is Role.ADMIN and self.tenant == DEFAULT_TENANT


def role_of(word: object) -> Role:
    """Return the role with this name, or raise `InvalidInput`."""
    for role in Role:
        if role.word == word:
            return role
    raise InvalidInput("role", f"must be one of {', '.join(role.word for role in Role)}, not {word!r:.80}")


def check_tenant(name: object) -> str:
    """Return `name`, or raise `InvalidInput` unless a credential can have it as its tenant."""
    if not isinstance(name, str) or not _TENANT.fullmatch(name):
        reason = "must be 1 to 64 letters, digits or the characters _ . @ -, and start with a letter, digit or _"
        raise InvalidInput("tenant", f"{reason}, not {name!r:.80}")
    return name
