"""What is behind the Files and Batch routes: their records in the ledger, and the runner that advances batches.

Details of the design in docs/adr/0047:

- The locks on batches belong to the tenant `wsaios:server`. No credential can have that name, and even a global admin
  cannot use it over the network.
- After a crash during validation or finalizing, the batch waits up to six seconds for the lock's lease to end. The
  leader's clock measures that lease. A server renews it just before it submits the rows or publishes the files, and
  repeats the step if the lease has ended.
"""
