"""The process lane: the scheduler's side of the pipes, and the code that runs in the worker processes.

Details of the design in docs/adr/0023:

- A worker replies to each job before it starts the next, so a crash loses only the first unanswered job.
- Up to 2 ms of short jobs are sent ahead. A worker reads an 8-byte turn before each job, and the lane can read the same
  pipe. So it reclaims unstarted jobs even from a worker stuck in C code: after a 10 ms overrun, a pause or a stop.
- A timed-out or cancelled call sees `Context.cancelled`; after 1 s its process group gets SIGKILL.
- Importing is a separate job, so work that waits for it can be cancelled or moved. An import longer than `import_s`
  is killed and fails the attempt.
- Workers ignore SIGINT, SIGTERM and SIGHUP, which terminals send to every process. They die with their parent through
  `PR_SET_PDEATHSIG` on Linux, and elsewhere when a pipe closes.
- Output and logs are relayed to the scheduler process. A failed attempt keeps its last 2,000 printed characters.
"""
