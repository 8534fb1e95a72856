"""Run `map` in a real kernel, interrupt it when a line arrives on standard input, and run the cell again."""

import json

from jupyter_client.manager import start_new_kernel

CELL = """
import wsaios
rows = [{"text": "first"}, {"text": "held"}]
out = wsaios.map(rows, model="gpt-6-luna", prompt="{text}", running=1)
assert [row["result"] for row in out] == ["FIRST", "HELD"], out
"""

manager, client = start_new_kernel(startup_timeout=200)
try:
    cell = client.execute(CELL)
    input()
    manager.interrupt_kernel()
    # After a slow start, replies to repeated requests for the kernel's details come first.
    while (reply := client.get_shell_msg(timeout=200))["parent_header"]["msg_id"] != cell:
        pass
    print("interrupted:", reply["content"].get("ename"))
    input()
    print("again:", json.dumps(client.execute(CELL, reply=True, timeout=200)["content"]))
finally:
    client.stop_channels()
    manager.shutdown_kernel(now=True)
