"""Run a pandas and a Polars frame through `map`, on Windows or on Linux."""

import json

import pandas as pd
import polars as pl

import wsaios

options = {"model": "gpt-6-luna", "prompt": "评价: {评论}"}
first = wsaios.map(pd.DataFrame({"评论": ["很好 great", "很差 awful"], "stars": [5, 1]}), **options)
second = wsaios.map(pl.DataFrame({"评论": ["很好 great", "一般\nok"]}), **options)
print(json.dumps([first["result"].tolist(), second["result"].to_list()]))
