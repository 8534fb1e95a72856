"""``wsaios key`` and ``wsaios audit``: manage the service's API keys, and show who changed what."""

from typing import Annotated

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import JsonOption, LedgerOption, LimitOption
from wsaios.cli.terminal.output import plain, print_json, print_lines, table

key = typer.Typer(name="key", help="Create, list and revoke API keys for the service.", no_args_is_help=True)
TenantOption = Annotated[str | None, typer.Option("--tenant", help="Show only this tenant's entries.")]


@key.command()
def create(
    role: Annotated[
        str, typer.Option("--role", help="The key's role: viewer, submitter, operator or admin.")
    ] = "submitter",
    tenant: Annotated[str, typer.Option("--tenant", help="The tenant whose work the key can see.")] = "default",
    name: Annotated[str, typer.Option("--name", help="A label, such as who holds the key.")] = "",
    expires_in_days: Annotated[
        float | None,
        typer.Option("--expires-in-days", metavar="DAYS", help="Days until the key expires. Default: never."),
    ] = None,
    ledger: LedgerOption = None,
) -> None:
    """Create a key and print it. Only its hash is stored, so it cannot be shown again."""
    from wsaios.definitions.calls import seconds
    from wsaios.server.access.identity import role_of
    from wsaios.server.access.keys import Keys
    from wsaios.server.admin import local_user, on_ledger

    with reporting_errors():
        chosen = role_of(role)
        lifetime_s = None
        if expires_in_days is not None:
            lifetime_s = 86_400 * seconds("--expires-in-days", expires_in_days, 1e-6, 36_500, what="number of days")
        text = on_ledger(
            ledger,
            lambda opened: Keys(opened).create(tenant, chosen, by=local_user(), name=name, expires_in_s=lifetime_s),
        )
        print_lines([text])


@key.command("list")
def list_keys(tenant: TenantOption = None, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """List the keys, oldest first."""
    from wsaios.server.access.keys import Keys
    from wsaios.server.admin import on_ledger

    with reporting_errors(as_json=as_json):
        keys = [key for key in on_ledger(ledger, lambda opened: Keys(opened).list()) if tenant in {None, key.tenant}]
        if as_json:
            print_json([{**plain(key), "state": key.state} for key in keys])
            return
        rows = [(k.id, k.tenant, k.role, k.state, k.created_at, k.expires_at or "never", k.name) for k in keys]
        print_lines(table(("id", "tenant", "role", "state", "created (UTC)", "expires (UTC)", "name"), rows))


@key.command()
def revoke(
    which: Annotated[str, typer.Argument(metavar="ID", help="The id that `key list` shows, or the key itself.")],
    ledger: LedgerOption = None,
) -> None:
    """Revoke a key. Once this command returns, no server accepts it."""
    from wsaios.server.access.keys import Keys
    from wsaios.server.admin import local_user, on_ledger

    with reporting_errors():
        revoked = on_ledger(ledger, lambda opened: Keys(opened).revoke(which, by=local_user()))
        print_lines([f"{revoked.id} is revoked"])


def audit(
    tenant: TenantOption = None,
    before: Annotated[str, typer.Option("--before", metavar="ID", help="Show only entries older than this one.")] = "",
    ledger: LedgerOption = None,
    limit: LimitOption = 50,
    *,
    as_json: JsonOption = False,
) -> None:
    """Show the audit log, newest first.

    It records changes to API keys, and changes that operators and admins made through the service.
    """
    from wsaios.server.access.audit import AuditLog
    from wsaios.server.admin import on_ledger

    with reporting_errors(as_json=as_json):
        entries = on_ledger(ledger, lambda opened: AuditLog(opened).entries(tenant or "", before, limit))
        if as_json:
            print_json([plain(entry) for entry in entries])
            return
        rows = [(entry.at, entry.subject, entry.tenant, entry.role, entry.action, entry.target) for entry in entries]
        print_lines(table(("time (UTC)", "subject", "tenant", "role", "action", "target"), rows))
        if len(entries) == limit:
            print_lines([f"… there may be more; use --before {entries[-1].id}"])
