// Package listener accepts the connections of clients over TCP and Unix sockets. The layers
// on top of a socket are always in this order, each one optional: PROXY header, TLS,
// WebSocket, MQTT.
//
// A Listener only accepts, so that no client can delay the next connection. The connection's
// Handshake reads everything that precedes MQTT. The broker calls it from a goroutine of the
// connection, and limits the number and the duration of handshakes.
//
// In a storm of connections, TLS handshakes take turns at the processors (turns.go), and the kernel's queue is kept so
// short that clients are served before they give up (backlog.go).
//
// A plain connection is returned as the operating system's connection. If nothing is left
// around it after the handshake, the broker gets that too (access.Unwrapper). TLS and WebSocket
// can continue on a socket that does not block (conn.MoveTo). So on Linux no connection needs a
// goroutine while it is idle. For this, the package decodes WebSocket frames itself (frames.go):
// the library cannot continue a frame after a read has timed out.
//
// A small device that asks for short TLS records gets them (hello.go). If its handshake fails, the log
// names the likely cause (hints.go).
//
// Certificates, authorities and revocation lists are read again when their files change
// (keys.go). A handshake uses the files that are valid when it begins; established
// connections do not change. If new files are invalid, that is logged, and the old ones stay
// in use.
package listener
