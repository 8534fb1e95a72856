"""List the public names, parameters, commands and flags of the installed WSAIOS.

``python -m tests.compatibility.public_names`` appends new ones to public_names.txt. It never removes a line.
"""

import inspect
from importlib import import_module
from pathlib import Path

import typer.main

import wsaios
from tests.compatibility import facts

LIST = Path(__file__).with_name("public_names.txt")
# Imports that the manual and the demo show, although `wsaios.__all__` does not have them.
DOCUMENTED = (
    "clients.async_http_client",
    "clients.durable",
    "clients.http_client",
    "clients.idempotency_key",
    "clients.step",
    "django.Backend",
    "django.create_scheduler",
    "inference.models.resolve",
    "inference.weights.minilm_folder",
    "rpc.v1.workflow_pb2.GetRequest",
    "rpc.v1.workflow_pb2.SubmitRequest",
    "rpc.v1.workflow_pb2_grpc.WorkflowServiceStub",
    "sdk.pydantic_ai.Approvals",
    "sdk.pydantic_ai.Durability",
    "sdk.pydantic_ai.ScheduledModel",
    "sdk.pydantic_ai.durable",
    "sdk.pydantic_ai.history",
    "sdk.use_chat.use_chat",
    "search.standalone.Search",
    "server.app.Server",
    "testing.AppClient",
    "testing.FakeModel",
    "testing.run_app",
)
# Submodules that `wsaios` exports whole.
MODULES = ("errors", "policies")


def current():
    """One line per fact that a program may rely on."""
    lines = {line for name, value in exported_values().items() for line in _python(f"wsaios.{name}", value)}
    return lines | set(_command("$ wsaios", typer.main.get_command(import_module("wsaios.cli.root").app)))


def exported_values():
    """Return what each public name stands for, by its path below ``wsaios``."""
    exported = {name: getattr(wsaios, name) for name in (*wsaios.__all__, "map")}
    for name in MODULES:
        module = exported[name]
        exported |= {
            f"{name}.{member}": value
            for member, value in vars(module).items()
            if not member.startswith("_") and getattr(value, "__module__", None) == module.__name__
        }
    for path in DOCUMENTED:
        module, _, member = path.rpartition(".")
        exported[path] = getattr(import_module(f"wsaios.{module}"), member)
    return exported


def _python(name, value):
    yield name
    yield from _parameters(name, value)
    if not inspect.isclass(value):
        return
    own = [base for base in value.__mro__ if base.__module__.startswith("wsaios")]
    for member in {member for base in own for member in vars(base) if not member.startswith("_")}:
        yield f"{name}.{member}"
        yield from _parameters(f"{name}.{member}", getattr(value, member))
    if issubclass(value, BaseException):
        yield from (f"{name} inherits {base.__name__}" for base in value.__mro__[1:] if issubclass(base, Exception))


def _parameters(name, value):
    if not callable(value):
        return
    try:
        signature = inspect.signature(value)
    except ValueError:  # an exception class without a constructor of its own
        return
    parameters = [each for each in signature.parameters.values() if each.name != "self"]
    for position, each in enumerate(parameters, start=1):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            yield f"{name}({'*' if each.kind == each.VAR_POSITIONAL else '**'})"
            continue
        if each.kind != each.KEYWORD_ONLY:
            yield f"{name}({position}: {each.name})"
        if each.kind != each.POSITIONAL_ONLY:
            yield f"{name}({each.name}=)"
        if each.default is not each.empty:
            yield f"{name}({each.name} is optional)"


def _command(name, command):
    yield name
    arguments = [each for each in command.params if each.param_type_name == "argument"]
    yield from (f"{name} <argument {position}>" for position, _ in enumerate(arguments, start=1))
    for option in (each for each in command.params if each not in arguments):
        yield from (f"{name} {flag}" for flag in (*option.opts, *option.secondary_opts))
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from _command(f"{name} {word}", subcommand)


if __name__ == "__main__":
    facts.append(LIST, current())
