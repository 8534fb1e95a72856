"""The guide's recipe for debouncing, with a list in place of the application's table."""

import asyncio
import re
from types import SimpleNamespace

import pytest

from tests.polling import eventually
from tests.servers.wsaios_serve import ROOT
from wsaios import Client, Scheduler


@pytest.mark.slow
async def test_a_burst_gets_one_summary_and_an_old_message_does_not_wait_for_its_end(url):
    guide = (ROOT / "docs/how-to/limit-what-runs.md").read_text()
    recipe = re.search(r"## Debounce.*?```python\n(.*?)```", guide, re.DOTALL)[1]
    messages = []
    summaries = []

    def store_message(chat_id, text):
        messages.append(SimpleNamespace(id=len(messages), chat_id=chat_id, text=text))
        return messages[-1].id

    def messages_after_last_summary(chat_id):
        summarized = {text for summary in summaries for text in summary}
        return [message for message in messages if message.chat_id == chat_id and message.text not in summarized]

    def send():
        with Client(url) as application["client"]:
            for chat_id, text in [("burst", "a"), ("burst", "b"), ("burst", "c"), ("long", "old"), ("open", "new")]:
                application["receive"](chat_id, text)
        # These chats go on: the tasks of their last messages have yet to come.
        store_message("long", "later")
        store_message("open", "newer")

    scheduler = Scheduler(url)
    application = {
        "scheduler": scheduler,
        "store_message": store_message,
        "messages_after_last_summary": messages_after_last_summary,
        "age_s": lambda message: 9 if message.text == "old" else 2,
        "write_summary": lambda _, new: summaries.append([message.text for message in new]),
    }
    exec(recipe, application)  # noqa: S102  # the guide's own code
    await asyncio.to_thread(send)
    async with scheduler:
        await eventually(scheduler.overview, lambda overview: overview.ended == {"succeeded": 5})
    assert sorted(summaries) == [["a", "b", "c"], ["old", "later"]]
