"""Coordination of schedulers through etcd: membership, the election of a successor, and discovery."""
