"""Remote lanes. A worker is a `LocalEngine` at the far end of a transport, and `RemoteEngine` is the near end."""
