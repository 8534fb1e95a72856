"""``wsaios workflow``: the group with all its commands."""

from wsaios.cli.workflow.definitions import workflow
from wsaios.cli.workflow.rollout import rollouts
from wsaios.cli.workflow.runs import runs
from wsaios.cli.workflow.versions import published

__all__ = ["workflow"]

workflow.add_typer(runs)
workflow.add_typer(published)
workflow.add_typer(rollouts)
