package transport

import (
	"errors"
	"net"
)

// wire reads and writes the bytes of a connection. Only one goroutine at a time calls Read,
// and only one calls Write.
type wire interface {
	// Read and Write are like those of net.Conn. On a non-blocking wire they do not wait:
	// they return errNotReady and the number of bytes so far.
	Read(p []byte) (int, error)
	Write(p []byte) (int, error)
	// isBlocking reports whether Read and Write block.
	isBlocking() bool
	// isReading reports whether a Read is in progress on a blocking wire.
	isReading() bool
	// arm requests a call of c.ready when the wire can be read or written, and further ones
	// whenever something has arrived since, unless once is set. It replaces an earlier request.
	// It does nothing on a blocking wire.
	arm(c *Conn, read, write, once bool)
	// reported is called by Conn.ready.
	reported()
	// resetArm makes the next arm also report input that arrived earlier.
	resetArm()
	// hasBuffered reports whether a non-blocking wire must be read again without waiting for
	// c.ready, because its layers may hold input.
	hasBuffered() bool
	// unsentBytes returns the size of the output that a non-blocking wire holds because the socket
	// was full. Write sends it first, even if p is empty.
	unsentBytes() int
	// closeWrite tells the client that no more output follows; the client's input can still
	// be read. It returns false if the wire cannot do that.
	closeWrite() bool
	// hungUp reports whether the client has closed its side and everything is read. It
	// returns false if that is unknown.
	hungUp() bool
	// hasUnread reports whether bytes have arrived that Read has not returned. It returns false
	// if that is unknown.
	hasUnread() bool
	// withSocket calls f with the descriptor of the connection, if it has one.
	withSocket(f func(fd int))
	// interrupt ends present and future calls of Read and Write.
	interrupt()
	// Close frees the wire. It is called once, as the last method.
	Close() error
	RemoteAddr() net.Addr
}

// errNotReady: the operation would have to wait.
var errNotReady = errors.New("wire is not ready")
