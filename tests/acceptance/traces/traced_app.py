from tests.acceptance.traces.traced_jobs import build

app = build()
