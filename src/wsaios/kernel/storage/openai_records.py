"""The record collections of the gateway's files and batches. A job is a batch of the OpenAI API."""

from typing import Final

FILES: Final = "openai.files"
"""The published files, under the tenant and the file's id."""
CHUNKS: Final = "openai.chunks"
"""The content of files, under `chunk_key` of the file's id."""
UNFINISHED_FILES: Final = "openai.unfinished_files"
"""The files that are being written, by id. Each value is a JSON object with the file's `tenant`."""
JOBS: Final = "openai.batches"
"""The jobs, under the tenant and the job's id. A server changes an open job only with the lock that has this id."""
OPEN_JOBS: Final = "openai.open_batches"
CANCELS: Final = "openai.cancels"
CUSTOM_IDS: Final = "openai.custom_ids"
"""The custom ids of a job's rows, in pages under ``JOB_ID/ROWS_BEFORE``."""
JOB_KEYS: Final = "openai.batch_keys"
"""The hashes of the Idempotency-Keys with which jobs were created."""
