"""Functions that call a model on each row, and a way to run them with ``batch run`` on a scripted provider."""

from contextlib import contextmanager
from itertools import count

from tests.acceptance.batch.three_runs import results
from tests.acceptance.model_service import chat, model_service
from tests.windows.wine import running_program

CONFIG = '[models.chat]\nmodel = "first"\n\n[models.spare]\nmodel = "spare"\n'
FUNCTIONS = """
import asyncio
import json

from wsaios import Context, errors

# Without a backoff, a refused call uses up its attempts at once.
QUICK = {"backoff_initial_s": 0.01}


def ask(context, name, prompt, model="chat"):
    return context.call(name, f"model/{model}", {"prompt": prompt}, **QUICK)


def use_tool(text):
    with open("tools.txt", "a") as tools:
        print(text, file=tools)


async def reply(context: Context, text: str):
    draft = await ask(context, "draft", f"Draft {text}")
    await context.step("tool", use_tool, text)
    return await ask(context, "check", f"Check {draft}")


async def reply_with_many(context: Context, text: str):
    return await context.call_many("both", "model/chat", [{"prompt": f"Draft {text}"}] * 2)


async def reply_without_reuse(context: Context, text: str):
    return await context.call_many("one", "model/chat", [{"prompt": f"Draft {text}"}], reuse=False)


async def invent(context: Context, text: str):
    hero = await ask(context, "hero", "Invent a person")
    villain = await ask(context, "villain", "Invent a person")
    return await ask(context, "story", f"{hero} meets {villain} in {text}")


async def score(context: Context, text: str):
    return json.loads(await ask(context, "score", f"A {text}"))


async def score_in_step(context: Context, text: str):
    return await context.step("parse", score, context, text)


async def grade(context: Context, text: str):
    draft = await ask(context, "draft", f"Draft {text}")
    grades = await asyncio.gather(*(ask(context, n, f"{n} {draft}") for n in "AB"))
    return [json.loads(grade) for grade in grades]


async def grade_with_many(context: Context, text: str):
    draft = await ask(context, "draft", f"Draft {text}")
    grades = await context.call_many("grades", "model/chat", [{"prompt": f"{n} {draft}"} for n in "AB"])
    return [json.loads(grade) for grade in grades]


async def fail_after_tool(context: Context, text: str):
    await ask(context, "draft", f"Draft {text}")
    await context.step("tool", use_tool, text)
    raise ValueError("a bug")


async def fall_back(context: Context, text: str):
    try:
        return await ask(context, "first", text)
    except errors.TaskFailed:
        return await ask(context, "second", text, "spare")


async def with_openai(context: Context, text: str):
    from openai import AsyncOpenAI

    from wsaios.clients import async_http_client, durable

    with durable(context):
        create = AsyncOpenAI(http_client=async_http_client()).chat.completions.create
        messages = [{"role": "user", "content": f"A {text}"}]
        answer = await create(model="chat", messages=messages, prompt_cache_key=context.task_id)
    return [json.loads(answer.choices[0].message.content)]


async def with_pydantic_ai(context: Context, text: str):
    from pydantic_ai import Agent

    from wsaios.sdk.pydantic_ai import Durability, ScheduledModel, durable

    agent = Agent(ScheduledModel("chat"), name="grader", capabilities=[Durability()])
    with durable(context):
        return [json.loads((await agent.run(f"A {text}")).output)]


def plain(text: str):
    return text
"""


def prompt_of(request):
    return request.body["messages"][-1]["content"]


class RowJob:
    """Runs the `FUNCTIONS` in a folder. Each answer is a new number, unless `override` gives another reply."""

    def __init__(self, folder, service):
        self.folder = folder
        self.service = service
        self.options = ()
        self.override = lambda _: None
        numbers = count()
        service.script = lambda request: self.override(request) or chat(str(next(numbers)))
        folder.write("job.py", FUNCTIONS)
        folder.write("wsaios.toml", CONFIG)

    def rows(self, *texts):
        self.folder.write("in.csv", "\n".join(["text", *texts]))

    def program(self, *arguments, **variables):
        environment = self.folder.environment(self.service.environment | variables)
        return running_program(self.folder.command(*arguments), self.folder.path, environment)

    def started(self, function, *options, **variables):
        arguments = ("batch", "run", "in.csv", "--handler", f"job:{function}", "--out", "out.jsonl")
        return self.program(*arguments, *self.options, *options, **variables)

    def run(self, function, *options, status=0, **variables):
        """Run the command to its end, keep its `output`, and return how many answers it has paid for."""
        before = len(self.service.bill)
        with self.started(function, *options, **variables) as program:
            assert program.finish() == status, program.output
        self.output = program.output
        return len(self.service.bill) - before

    @contextmanager
    def scheduler(self, *functions, **variables):
        """Have a running scheduler hold the ledger."""
        handlers = [word for function in functions for word in ("--handler", f"job:{function}")]
        with self.program("work", *handlers, *self.options, **variables) as program:
            program.wait_for("Ctrl-C")
            yield

    @property
    def results(self):
        return results(self.folder.path, "out")

    @property
    def tools(self):
        return sorted(self.folder.read("tools.txt").decode().split())


@contextmanager
def row_job(folder):
    with model_service() as service:
        yield RowJob(folder, service)
