"""Discovery: what a caller can start, with the schema of its input and the protocols that reach it."""

import re
from typing import Any, Final, Literal

import msgspec

from wsaios.inference.formats.requests import CHAT, COMPLETIONS, EMBEDDINGS
from wsaios.inference.formats.rerank import RERANK
from wsaios.kernel.tasks.task import MODEL
from wsaios.kernel.workflows.run import Published
from wsaios.scheduler import requests
from wsaios.server.access.identity import Role
from wsaios.server.rest.parameters import PAGE_SIZE, Filter, Page, PageSize, page
from wsaios.server.rest.routing import API, Call, Routes

routes: Final = Routes("services")
Kind = Literal["handler", "model", "workflow"]
_OPENAI_PATHS: Final = {"embeddings": EMBEDDINGS, "completions": COMPLETIONS, "rerank": RERANK}


class Address(msgspec.Struct, omit_defaults=True):
    """How one protocol reaches a service.

    A request has the values in `fields`, and the input under the name `input`. OpenAI's requests have their own form.
    """

    url: str
    method: str = ""
    topic: str = ""
    fields: dict[str, str] = {}
    input: str = ""


class Service(msgspec.Struct):
    """A handler, a model or a published workflow. `protocols` has the keys http, openai, grpc and mqtt that apply."""

    kind: Kind
    name: str
    schema: dict[str, Any]
    protocols: dict[str, Address]


@routes.add("GET", "/services", Role.VIEWER)
async def list_services(call: Call, *, cursor: Filter = "", limit: PageSize = PAGE_SIZE) -> Page[Service]:
    """List handlers, models and published workflows, with the JSON Schemas of their input and their protocols."""
    services = []
    for handler in call.gateway.catalog.handlers():
        kind: Kind = "model" if handler.name.startswith(MODEL) else "handler"
        name = handler.name.removeprefix(MODEL)
        if call.guard.offers(handler.name) and f"{kind}/{name}" > cursor:
            services.append(Service(kind, name, handler.schema, _handler_addresses(call, handler.name)))
    services.sort(key=_position)
    for workflow in await call.guard.ask(requests.ListPublished()):
        if len(services) < limit and f"workflow/{workflow.name}" > cursor:
            # The declarations of the input, with their defaults, are a part of the definition.
            schema = {"type": "object"} if call.guard.is_viewer else await _input_schema(call, workflow)
            services.append(Service("workflow", workflow.name, schema, _workflow_addresses(call, workflow.name)))
    return page(services[:limit], limit, _position)


def _position(service: Service) -> str:
    return f"{service.kind}/{service.name}"


async def _input_schema(call: Call, workflow: Published) -> dict[str, Any]:
    """Return the schema of the input that every version which gets new runs accepts."""
    schemas = []
    for version in workflow.versions:
        if workflow.route.get(version.number):
            definition = await call.guard.ask(requests.RunDefinition(version.version))
            declared = msgspec.json.decode(definition).get("input", {})
            required = [name for name, declaration in declared.items() if "default" not in declaration]
            schema = {"type": "object", "properties": declared, "required": required, "additionalProperties": False}
            if schema not in schemas:
                schemas.append(schema)
    return schemas[0] if len(schemas) == 1 else {"allOf": schemas}


def _handler_addresses(call: Call, handler: str) -> dict[str, Address]:
    addresses = {"http": Address(_url(call, f"{API}/tasks"), "POST", fields={"handler": handler}, input="arguments")}
    if handler.startswith(MODEL):
        model = handler.removeprefix(MODEL)
        path = _OPENAI_PATHS.get(call.gateway.model_api(model), CHAT)
        addresses["openai"] = Address(_url(call, path), "POST", fields={"model": model})
    grpc = _grpc(call, "Submit", {"handler": handler}, "arguments_json")
    return addresses | grpc | _mqtt(call, f"tasks/{handler}", "arguments")


def _workflow_addresses(call: Call, name: str) -> dict[str, Address]:
    addresses = {"http": Address(_url(call, f"{API}/runs"), "POST", fields={"workflow": name}, input="input")}
    addresses |= _grpc(call, "Start", {"workflow_id": name}, "context")
    # A global admin sees every tenant's workflows, as TENANT:NAME.
    mqtt = call.gateway.protocols.mqtt
    own = name if mqtt is None else name.removeprefix(f"{mqtt.tenant}:")
    return addresses if ":" in own else addresses | _mqtt(call, f"runs/{own}", "input")


def _url(call: Call, path: str) -> str:
    request = call.request
    # The header needs no trusted proxy, since it changes only the answer to the caller who sent it.
    scheme = "https" if request.headers.get("x-forwarded-proto", "").startswith("https") else request.url.scheme
    return str(request.url.replace(scheme=scheme, path=request.scope.get("root_path", "") + path, query=""))


def _grpc(call: Call, method: str, fields: dict[str, str], values: str) -> dict[str, Address]:
    address = call.gateway.protocols.grpc
    host = call.request.url.hostname or ""
    if address is None:
        return {}
    # Other machines cannot connect to the address that stands for all interfaces.
    url = re.sub(r"(?<=//)(0\.0\.0\.0|\[::\])(?=:)", lambda _: f"[{host}]" if ":" in host else host, address)
    return {"grpc": Address(url, f"/workflow.v1.WorkflowService/{method}", fields=fields, input=values)}


def _mqtt(call: Call, topic: str, values: str) -> dict[str, Address]:
    """Return the topic, unless its messages would be another tenant's or it would contain a wildcard."""
    mqtt = call.gateway.protocols.mqtt
    caller = call.identity
    if mqtt is None or not (caller.is_global or caller.tenant == mqtt.tenant) or {"+", "#"} & set(topic):
        return {}
    return {"mqtt": Address(mqtt.broker, topic=f"{mqtt.prefix}/{topic}", input=values)}
