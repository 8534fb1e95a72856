"""Workflow runs, their rollouts and their triggers."""
