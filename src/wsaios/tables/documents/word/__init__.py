"""Read Word documents from their XML."""
