"""Embed ``rows.csv`` with `map` on a frame of the library that the argument names, and save the last row's vector."""

import importlib
import sys

import numpy as np

import wsaios

if __name__ == "__main__":
    frame = importlib.import_module(sys.argv[1]).read_csv("rows.csv")
    results = wsaios.map(frame, model="local", config="wsaios.toml", quiet=True)["result"]
    np.save("last.npy", np.array(results[len(frame) - 1]))
