"""Execution of workflow runs."""
