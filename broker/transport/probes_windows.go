package transport

// stopProbes does nothing on Windows, where no node runs.
func stopProbes(int) {}
