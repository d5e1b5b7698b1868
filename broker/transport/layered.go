package transport

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// layers is a connection with TLS or WebSocket that can continue on a socket that does not block.
type layers interface {
	net.Conn
	// NetConn returns the connection of the operating system.
	NetConn() net.Conn
	// MoveTo replaces that connection by below. Where a Read of below would wait, it fails with
	// os.ErrDeadlineExceeded. The layers must return that error, and continue at the next Read.
	// A Write to below takes everything at once.
	//
	// A Read of the layers may return 0 and no error, to have earlier input handled before the
	// next Read.
	MoveTo(below net.Conn)
	// Shrink frees memory that only large input needs, and reports whether there was any.
	Shrink() bool
}

// Park moves a connection with TLS or WebSocket into the epoll set, so that it needs no goroutine
// and no buffer while it is idle. Call it after the handshake, before anything is read or written.
// A connection that cannot be moved stays as it is. After an error, the caller must close the Conn.
func (c *Conn) Park() error {
	if c.stream == nil {
		return nil
	}
	top, ok := c.stream.Conn.(layers)
	if !ok {
		return nil
	}
	of, _ := socketOf(top.NetConn()) // it fails without a free descriptor, or if the Conn is closed
	if of == nil {
		return nil
	}
	p, err := c.hub.nextPoller()
	if err != nil {
		of.Close()
		return err
	}
	c.Lock()
	defer c.Unlock()
	if c.state.Load() != open {
		of.Close()
		return nil
	}
	p.adopt(&c.socket, of)
	l := &layered{wire: c.socket.wire(), top: top}
	l.input.Store(inputBuffered) // the handshake may have read more than it needed
	top.MoveTo((*belowLayers)(l))
	c.stream.parked = l
	return nil
}

// layered is a wire that does not block: TLS or WebSocket over a socket.
//
// crypto/tls can continue a read that timed out, but not a write. So the layers write to a buffer,
// which layered passes on as the socket has room.
type layered struct {
	wire // the socket
	top  layers

	// input and unsentSize change under mu, and may be read without it.
	input      atomic.Int32
	unsentSize atomic.Int32

	// mu is held during each use of top, because reading may write: a pong, a key update, an
	// alert. Its holder never waits for the client. It guards the fields below.
	mu      sync.Mutex
	readErr error // why the input has ended
	// allowance is how many more bytes the present Read may take from the socket. Without it, a
	// client that sends nothing but pings could keep the poller's goroutine.
	allowance int
	drained   bool    // the present Read has emptied the socket
	hasShrunk bool    // top has freed memory within the last shrinkInterval
	unsent    *buffer // what the layers have written and the socket has not taken; nil for nothing
	// encoded is how many bytes of an incomplete Write are in unsent. They count as written when
	// the socket has taken all of unsent.
	encoded int
}

// The values of layered.input.
const (
	inputAwaited  int32 = iota // Read returns nothing until epoll reports more
	inputBuffered              // Read may return more, although epoll reports nothing
	inputEnded                 // Read returns only readErr
)

var errUnreadAnswers = errors.New("the client does not read the answers to its WebSocket pings or TLS key updates")

// Read returns what the layers can decode of the bytes that have arrived.
func (l *layered) Read(p []byte) (n int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readErr != nil {
		return 0, l.readErr
	}
	l.allowance, l.drained = len(p), false
	unsent := l.unsent.size()
	for m := 1; m > 0 && n < len(p) && err == nil; n += m {
		m, err = l.top.Read(p[n:])
	}
	starved := errors.Is(err, os.ErrDeadlineExceeded) && (l.drained || l.allowance <= 0)
	if !starved {
		l.readErr = err
	}
	if l.unsent.size() > unsent {
		_ = l.send() // the writer tries again, and reports a failure
		if l.readErr == nil && l.unsent.size() > maxUnsentBytes {
			l.readErr = errUnreadAnswers
		}
	}
	switch {
	case l.readErr != nil:
		l.input.Store(inputEnded)
	case starved && l.drained:
		l.input.Store(inputAwaited)
		l.shrink()
	default:
		l.input.Store(inputBuffered)
	}
	switch {
	case n > 0:
		return n, nil
	case l.readErr != nil:
		return 0, l.readErr
	}
	return 0, errNotReady
}

// shrink lets the layers free their memory, now or within shrinkInterval. The caller holds mu.
func (l *layered) shrink() {
	if l.hasShrunk || !l.top.Shrink() {
		return
	}
	l.hasShrunk = true
	time.AfterFunc(shrinkInterval, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.hasShrunk = false
		l.shrink()
	})
}

// Write encodes and sends p. After errNotReady, the next call must begin with the rest of p.
func (l *layered) Write(p []byte) (n int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		if err := l.send(); err != nil {
			return n, err
		}
		n, l.encoded = n+l.encoded, 0
		if n == len(p) {
			return n, nil
		}
		if l.encoded, err = l.top.Write(p[n:min(n+maxStreamWrite, len(p))]); err != nil {
			return n, err
		}
	}
}

// send writes unsent to the socket. The caller holds mu.
func (l *layered) send() error {
	b := l.unsent
	if b == nil {
		return nil
	}
	n, err := l.wire.Write(b.b[b.sent:])
	if b.sent += n; err == nil {
		b.free()
		l.unsent = nil
	} else {
		l.unsent = b.trimmed()
	}
	l.unsentSize.Store(int32(l.unsent.size()))
	return err
}

// closeWrite sends the closing message of the layers.
func (l *layered) closeWrite() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	half, ok := l.top.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return false
	}
	err := l.send()
	return err == nil || errors.Is(err, errNotReady)
}

func (l *layered) hasBuffered() bool { return l.input.Load() != inputAwaited }

func (l *layered) unsentBytes() int { return int(l.unsentSize.Load()) }

func (l *layered) hasUnread() bool { return l.hasBuffered() || l.wire.hasUnread() }

func (l *layered) hungUp() bool { return l.input.Load() != inputBuffered && l.wire.hungUp() }

// RemoteAddr asks the layers, which know the client behind a proxy.
func (l *layered) RemoteAddr() net.Addr { return l.top.RemoteAddr() }

// belowLayers is the socket as the layers see it. They use it only while layered holds mu.
type belowLayers layered

func (l *belowLayers) Read(p []byte) (int, error) {
	if l.drained || l.allowance <= 0 {
		return 0, os.ErrDeadlineExceeded
	}
	n, err := l.wire.Read(p)
	l.allowance, l.drained = l.allowance-n, n < len(p)
	if errors.Is(err, errNotReady) {
		return 0, os.ErrDeadlineExceeded
	}
	return n, err
}

func (l *belowLayers) Write(p []byte) (int, error) {
	if l.unsent == nil {
		l.unsent = buffers.Get().(*buffer)
	}
	l.unsent.b = append(l.unsent.b, p...)
	return len(p), nil
}

// Close does nothing, because the Conn owns the socket.
func (*belowLayers) Close() error { return nil }

// Deadlines mean nothing where no call waits.
func (*belowLayers) SetDeadline(time.Time) error      { return nil }
func (*belowLayers) SetReadDeadline(time.Time) error  { return nil }
func (*belowLayers) SetWriteDeadline(time.Time) error { return nil }

// LocalAddr returns an empty address: nothing needs it after the handshake.
func (*belowLayers) LocalAddr() net.Addr { return &net.TCPAddr{} }

func (l *belowLayers) RemoteAddr() net.Addr { return l.wire.RemoteAddr() }
