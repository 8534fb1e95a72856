"""Cancelling work together with all that it has started.

The caps themselves are checked in `dispatch`.
"""
