"""Caps and quotas on tokens and cost, as dispatch checks them."""
