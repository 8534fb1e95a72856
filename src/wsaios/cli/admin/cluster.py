"""``wsaios cluster``: show the schedulers that are registered in etcd."""

from pathlib import Path
from typing import TYPE_CHECKING

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import ConfigOption, JsonOption
from wsaios.cli.exit_codes import TRY_AGAIN
from wsaios.cli.terminal.output import plain, print_result
from wsaios.kernel.errors import InputError

if TYPE_CHECKING:
    from wsaios.transport.cluster.members import Member
    from wsaios.transport.cluster.status import ClusterStatus

cluster = typer.Typer(name="cluster", help="Show the schedulers that are registered in etcd.", no_args_is_help=True)


@cluster.command()
def status(config: ConfigOption = None, *, as_json: JsonOption = False) -> None:
    """Show the members, the leader, and the health of etcd. Exits with 75 if no leader is known."""
    with reporting_errors(as_json=as_json):
        import asyncio

        from wsaios.config.file import FILE_NAME, read_config
        from wsaios.transport.cluster.status import cluster_status

        configured = read_config(config, Path.cwd()).cluster
        if configured is None:
            raise InputError(config or FILE_NAME, "", 'names no cluster; add [cluster] etcd = ["http://HOST:2379"]')
        cluster = asyncio.run(cluster_status(configured))
    print_result(plain(cluster), _lines(cluster), as_json=as_json)
    if cluster.leader is None:
        raise typer.Exit(TRY_AGAIN)


def _lines(cluster: ClusterStatus) -> list[str]:
    leader = f"leader {cluster.leader}" if cluster.leader else "no leader is registered"
    unknown = "members unknown, because etcd has no quorum or refuses access"
    lines = [f"cluster {cluster.name}: {leader if cluster.quorum else unknown}"]
    roles = {cluster.successor: "standby, next", cluster.leader: "leader"}
    members = [
        (
            member.id,
            roles.get(member.id, "replaced" if member.role == "leader" else member.role),
            member.health,
            ",".join(filter(None, (member.address, *member.other_addresses))),
            _checks(member, cluster.members),
        )
        for member in cluster.members
    ]
    if members:
        lines += ["", *_aligned([("MEMBER", "ROLE", "HEALTH", "ADDRESS", "CHECKS"), *members])]
    return [
        *lines,
        "",
        *_aligned([("ETCD", "HEALTH"), *((endpoint.url, endpoint.problem or "healthy") for endpoint in cluster.etcd)]),
    ]


def _checks(member: Member, members: list[Member]) -> str | None:
    from wsaios.transport.cluster.members import checks_of

    verdicts = checks_of(member, members)
    if problems := [problem for problem in verdicts.values() if problem]:
        return f"failing for {len(problems)} of {len(verdicts)}: {problems[0]}"
    return "passing" if verdicts else None


def _aligned(rows: list[tuple[str | None, ...]]) -> list[str]:
    cells = [[cell or "-" for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return ["  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in cells]
