"""Cancelling work together with all that it has started, and converting the caps that old releases stored.

The caps themselves are checked in `dispatch`.
"""
