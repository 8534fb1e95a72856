"""Take a ``batch run`` from its plan to its output files and its summary, and protect those files."""
