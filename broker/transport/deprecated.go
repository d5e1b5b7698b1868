package transport

// Parts reports whether both ends send a closing message.
//
// Deprecated: Use [Conn.HasCloseHandshake].
func Parts(c *Conn) bool { return c.HasCloseHandshake() }

// Arrived returns when bytes last arrived.
//
// Deprecated: Use [Conn.LastArrival].
func Arrived(c *Conn) int64 { return c.LastArrival() }
