"""Use cases on a running scheduler: submit, wait, inspect and control."""
