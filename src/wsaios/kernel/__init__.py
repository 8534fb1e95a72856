"""Values, errors and rules shared by all packages; no I/O, no clock and no global state."""
