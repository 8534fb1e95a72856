"""The generated gRPC code, which clients import. The service is in `wsaios.server.rpc`."""
