"""Validation of user input (calls, batch files, workflows, triggers) and its conversion into tasks."""
