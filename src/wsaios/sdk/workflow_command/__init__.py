"""Where ``workflow run`` runs: on a scheduler of its own, on that of another command, or on a running one."""
