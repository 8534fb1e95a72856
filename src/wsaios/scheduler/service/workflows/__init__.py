"""Workflow runs and their views, the versions of workflows, and triggers."""
