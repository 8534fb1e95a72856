"""Parsing and validation of batch input: CSV, JSON and JSONL."""
