"""A task that streams its answer. Run it with ``wsaios work --app chat:scheduler``."""

from wsaios import Context, Scheduler

scheduler = Scheduler()
scheduler.add_model("chat", model="gpt-6-luna")


@scheduler.handler()
async def reply(context: Context, question: str) -> str:
    """Answer a question, and show the answer while the model writes it."""
    context.write("Let me look that up.", name="intro")
    context.progress(None, "Asking the model")
    return await context.call("answer", "model/chat", {"prompt": question}, stream=True)
