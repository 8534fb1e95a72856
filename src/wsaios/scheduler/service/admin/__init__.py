"""What an operator sets and watches: settings, workers, load, alerts, and work that cannot start."""
