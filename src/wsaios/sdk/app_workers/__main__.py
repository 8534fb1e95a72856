"""The entry point of a copy's worker process. Its argument is the descriptor of a socket to its parent."""

import sys

from wsaios.system import signals

if __name__ == "__main__":
    # Ctrl-C and a hang-up reach the whole process group, and the parent decides what they mean.
    with signals.handling(lambda *_: None, *filter(None, (signals.INTERRUPT, signals.RELOAD))):
        from wsaios.sdk.app_workers.worker import main

        sys.exit(main(int(sys.argv[1])))
