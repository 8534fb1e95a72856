"""Keep the texts that were paid for, when an unchanged input is now read differently.

A batch searches 100 batches with the same prompt or function for each version of the readers. A workflow that reuses
answers, or has no model, searches its own earlier runs.

Batches and steps with ``reuse`` that ask about the input's rows, also in a child workflow, search each other, 100 runs
for each step. A text from there counts only if the whole request has an answer. If all such steps need another step's
result, a workflow searches the workflows that have the same steps under another name.
"""
