"""The backend for decision models, which speak the System One protocol.

A command's parameters go to both its main and its cheap model, so beside a decision model, the other model's parameters
belong in its declaration. A decision model can't be a later stage, or be reached through the gateway.
"""
