"""A scheduler whose functions put a marker into each of their steps."""

from wsaios import Context, Scheduler

scheduler = Scheduler(grace_s=0.1, keep_requests=True)


@scheduler.handler()
async def count(text: str = "", **_):
    return len(text)


@scheduler.handler()
async def look_up(text: str):
    return text


@scheduler.handler()
async def agent(context: Context, waits: bool):
    await context.step("load", lambda: "PRIVATE-step")
    await context.call("child", "look_up", {"text": "PRIVATE-child"})
    await context.call_many("rows", "look_up", [{"text": "PRIVATE-child-row"}])
    await context.call("ask", "model/parrot", {"prompt": "PRIVATE-answer"})
    steps = [{"id": "inner", "handler": "look_up", "args": {"text": "PRIVATE-child-run"}}]
    await (await scheduler.run_workflow({"name": "inner", "steps": steps})).result()
    if waits:
        await context.wait_for("approval", show={"amount": "PRIVATE-show"})
    return "public result"


class Parrot:
    def generate(self, inputs):
        return [given.text for given in inputs]


class Fixed:
    def generate(self, inputs):
        return ["public answer" for _ in inputs]


scheduler.add_model("parrot", Parrot)
scheduler.add_model("fixed", Fixed)
