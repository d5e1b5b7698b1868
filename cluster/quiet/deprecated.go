// Package quiet only keeps a released name. Connections between nodes use package net as it is.
package quiet

import "net"

// Conn returns c.
//
// Deprecated: Use c itself.
func Conn(c net.Conn) net.Conn { return c }
