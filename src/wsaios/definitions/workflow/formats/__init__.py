"""Text formats of workflow definitions: JSON, YAML and Mermaid."""
