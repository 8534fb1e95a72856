"""``wsaios model``: list models, and download local ones."""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import ConfigOption, JsonOption, LedgerOption
from wsaios.cli.terminal.output import plain, print_json, print_lines, print_result, table

if TYPE_CHECKING:
    from wsaios.inference.serving.listing import ListedModel

model = typer.Typer(name="model", help="List models, and download local ones.", no_args_is_help=True)


@model.command("list")
def list_(config: ConfigOption = None, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """List the configured and built-in models with their prices, without connecting to any model server.

    If a scheduler is running, the list also has the device and the dtype of each local model that it has loaded.
    """
    with reporting_errors(as_json=as_json):
        import asyncio

        from wsaios.config.file import read_config
        from wsaios.inference.serving.listing import list_models

        models = asyncio.run(_with_placements(list_models(read_config(config, Path.cwd())), ledger))
        if as_json:
            print_json([plain(model) for model in models])
            return
        rows = [
            (model.name, model.backend, "; ".join(model.placements) or model.runs_on, model.price or "none")
            for model in models
        ]
        others = "these need no declaration: openai:NAME, anthropic:NAME, system-one:NAME, hf:NAME_OR_FOLDER"
        print_lines([*table(("model", "backend", "runs on", "price"), rows), others])


async def _with_placements(models: list[ListedModel], ledger: str | None) -> list[ListedModel]:
    """Add where the running scheduler, if there is one, has loaded the local models."""
    from msgspec.structs import replace

    from wsaios.bootstrap.ledgers import live_leader
    from wsaios.config.sections.models import TRANSFORMERS
    from wsaios.kernel.errors import NoOwner, UnknownHandler
    from wsaios.kernel.tasks.task import MODEL
    from wsaios.scheduler.requests import HandlerOf
    from wsaios.sdk.client.client import AsyncClient

    local = [model.name for model in models if model.backend == TRANSFORMERS]
    if not local or live_leader(ledger) is None:
        return models
    placements = {}
    async with AsyncClient(ledger) as client:
        for name in local:
            with suppress(NoOwner, UnknownHandler):
                placements[name] = (await client.asked(HandlerOf(MODEL + name))).placements
    return [replace(model, placements=placements.get(model.name, [])) for model in models]


@model.command()
def pull(
    name: Annotated[
        str,
        typer.Argument(metavar="NAME", help="all-MiniLM-L6-v2, multilingual-MiniLM, or hf:NAME for any other model."),
    ],
    *,
    as_json: JsonOption = False,
) -> None:
    """Download a model's missing files from the Hugging Face Hub and check that it loads.

    Files are saved in the Hugging Face cache. If you set WSAIOS_MODELS, built-in models are saved there instead.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.inference import models

        folder = models.pull(name)
        print_result({"model": name, "folder": str(folder)}, [f"{name} is in {folder}"], as_json=as_json)
