"""The asyncio runtime that steps the core, commits its changes and renews the lease."""
