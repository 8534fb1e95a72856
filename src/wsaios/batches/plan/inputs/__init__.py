"""Open a batch's input, check it, and apply the options that choose or change its rows."""
