"""The application whose work fills the ledger."""

import wsaios


def echo(context: wsaios.Context, value):
    context.logger.warning("echoing")
    return {"value": value}


async def approve(context: wsaios.Context):
    return await context.wait_for("approval")


async def answer(chat):
    return f"It is, says {chat}."


def new_scheduler():
    scheduler = wsaios.Scheduler(grace_s=0)
    scheduler.add_handler("echo", echo)
    scheduler.add_handler("approve", approve)
    scheduler.add_handler("answer", answer)
    scheduler.add_model("chat", price={"input": 1000, "output": 1000})
    return scheduler
