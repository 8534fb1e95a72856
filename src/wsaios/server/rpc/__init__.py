"""The gRPC service `workflow.v1.WorkflowService`."""
