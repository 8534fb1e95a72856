"""The OpenAI API, under /v1.

The path of a chat:

1. `server/access` checks the caller of `/v1/chat/completions`, and `server/rest/openai/online.py` checks the request.
2. `server/rest/online_calls.py` submits it as a task, through `server/responder.py` and the dispatcher. It is ordered,
   limited and committed like any other task.
3. The task runs as a model call, in which `inference/openai/forwarding.py` sends the whole request to the server.
4. `OnlineRows` (`inference/serving/online.py`) passes the answer, or each chunk of it, to a queue that the route reads.
   On the leader, the answer therefore reaches its caller without being stored in the ledger.

`inference/messages_api` translates a request to `/v1/messages` into such a chat, and translates its answer back.
"""
