"""Prepare the rows and large requests that `submit.py` accepts."""
