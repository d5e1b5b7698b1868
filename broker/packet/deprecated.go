package packet

// VersionOf returns the client's version if the beginning of a CONNECT contains it, otherwise 0.
//
// Deprecated: Use [ConnectVersion].
func VersionOf(begun []byte) Version { return ConnectVersion(begun) }
