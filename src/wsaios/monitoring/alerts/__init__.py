"""Alerts, and the response to them. The state machines here take samples and do no I/O."""
