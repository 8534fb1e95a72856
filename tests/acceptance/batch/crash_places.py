"""The places at which the crash tests kill a batch."""

PLACES = (
    "ledger.begin@1",
    "ledger.accepted@1",
    "ledger.batches@2",
    "ledger.before_commit@3",
    "ledger.after_commit@3",
    "ledger.ended@2",
    "driver.after_commit@4",
    "driver.before_dispatch@2",
    "driver.after_dispatch@1",
    "driver.on_report@3",
    "batch.before_rename@1",
    "batch.after_rename@1",
    "batch.before_rename@2",
    "batch.after_rename@2",
)
