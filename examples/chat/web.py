"""The shop's web server. Run it with ``uvicorn web:app``."""

from typing import Annotated

from fastapi import Depends, FastAPI, Request, Response
from fastapi.staticfiles import StaticFiles

from wsaios import Client
from wsaios.sdk.use_chat import use_chat

app = FastAPI()
client = Client()
Customer = Annotated[str, Depends(lambda: "ann")]  # replace this with your own sign-in


@app.api_route("/api/chat/{name}", methods=["GET", "POST", "DELETE"])
@app.get("/api/chat/{name}/stream")
async def chat(name: str, customer: Customer, request: Request) -> Response:
    """Serve one of the customer's chats to useChat."""
    own_chat = client.chat("support", name, tenant=customer, max_cost=0.25)
    return await use_chat(own_chat, request, approve=["cancel_order"])


@app.delete("/api/account")
def erase(customer: Customer) -> dict[str, bool]:
    """Erase all that we have stored about the customer."""
    report = client.erase(tenant=customer)
    return {"erased": report.finished and not report.not_erased}


app.mount("/", StaticFiles(directory="public", html=True))
