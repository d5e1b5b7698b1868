package listener

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// Config configures a Listener. It must not change after Listen.
type Config struct {
	// Name is used in logs and errors.
	Name string
	// Network is tcp, tcp4, tcp6 or unix. Addr is host:port, or the path of the socket.
	Network, Addr string
	// Mode is the file mode of a Unix socket, which says who may connect: 0660 by default.
	Mode os.FileMode
	// ProxyFrom are the addresses whose connections must begin with a PROXY header. A
	// connection from any other address must not have one.
	ProxyFrom []netip.Prefix
	// TLS configures TLS; nil for none.
	TLS *TLS
	// WebSocket configures MQTT over WebSocket; nil for plain MQTT.
	WebSocket *WebSocket
	// Watch makes the listener read the files of TLS again when they change; nil: never.
	Watch *filewatch.Watcher
	// Listen, if not nil, lets tests replace the system's TCP. The address is not reserved then.
	Listen func(hostport string) (net.Listener, error)
}

// Listener is a net.Listener. Its connections implement access.Handshaker if a handshake must
// precede MQTT. Its methods may be called from any goroutine.
type Listener struct {
	net.Listener
	config  Config
	keys    *keys // nil without TLS
	turns   turns // nil without TLS
	backlog *backlog
}

// Listen opens a Listener. Clients can connect at once, but are not served before Accept is
// called.
func Listen(c Config) (*Listener, error) {
	r, err := Reserve(c)
	if err != nil {
		return nil, err
	}
	return r.Listen()
}

// Reserved is the address of a Listener that is not open yet. Clients that connect are
// refused, and no other process can listen there. It is not safe for concurrent use.
type Reserved struct {
	config Config
	keys   *keys // nil without TLS
	addr   net.Addr
	tcp    *reservedTCP // nil for Unix sockets, and after Listen and Close
}

// Reserve reserves the address of a Listener and reads its files. A Unix socket is created
// later, by Listen, because its path cannot be reserved.
func Reserve(c Config) (*Reserved, error) {
	r := &Reserved{config: c}
	var err error
	if c.TLS != nil {
		if r.keys, err = readKeys(c.TLS, c.Name, c.Watch); err != nil {
			return nil, fmt.Errorf("listener %s: %w", c.Name, err)
		}
	}
	if c.Network == "unix" {
		r.addr = &net.UnixAddr{Name: c.Addr, Net: "unix"}
		err = removeStale(c.Addr)
	} else if c.Listen != nil {
		r.addr, err = net.ResolveTCPAddr("tcp", c.Addr)
	} else if r.tcp, err = reserveTCP(cmp.Or(c.Network, "tcp"), c.Addr); err == nil {
		r.addr = r.tcp.addr
	}
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", c.Name, err)
	}
	return r, nil
}

// Addr returns the address. If the configured port was 0, it has the port that was chosen.
func (r *Reserved) Addr() net.Addr { return r.addr }

// Listen opens the Listener. Call it only once.
func (r *Reserved) Listen() (*Listener, error) {
	l := &Listener{config: r.config, keys: r.keys}
	if l.keys != nil {
		l.turns = newTurns()
	}
	var err error
	if r.config.Network == "unix" {
		l.Listener, err = listenUnix(r.config.Addr, r.config.Mode)
	} else if r.config.Listen != nil {
		l.Listener, err = r.config.Listen(r.config.Addr)
	} else {
		l.Listener, err = r.tcp.listen()
		r.tcp = nil
		if err == nil && l.isPlain() {
			l.Listener, err = newFDListener(l.Listener)
		}
		if err == nil {
			l.backlog = backlogOf(l.Listener)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", r.config.Name, err)
	}
	return l, nil
}

// Close releases the address, unless Listen has been called.
func (r *Reserved) Close() {
	if r.tcp != nil {
		r.tcp.close()
		r.tcp = nil
	}
}

// keepAlive detects that a client's machine is gone.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: keepAliveIdle, Interval: keepAliveInterval, Count: keepAliveCount}

// isPlain reports whether MQTT begins with the first byte of every connection.
func (l *Listener) isPlain() bool {
	return l.keys == nil && l.config.WebSocket == nil && len(l.config.ProxyFrom) == 0
}

// socketAcceptor is a listener that can return a bare socket. Package broker looks for this method, too.
type socketAcceptor interface {
	AcceptSocket() (int, netip.AddrPort, error)
}

var _ socketAcceptor = (*Listener)(nil)

// AcceptSocket is Accept for a listener whose connections need no net.Conn: it returns the
// descriptor, which does not block, and the client's address. Its error is errors.ErrUnsupported if
// the connections do need one.
func (l *Listener) AcceptSocket() (fd int, from netip.AddrPort, err error) {
	if s, ok := l.Listener.(socketAcceptor); ok {
		if fd, from, err = s.AcceptSocket(); err == nil {
			l.backlog.accepted(time.Now())
		}
		return fd, from, err
	}
	return -1, from, errors.ErrUnsupported
}

// Accept returns the next connection.
func (l *Listener) Accept() (net.Conn, error) {
	if l.turns != nil {
		l.turns.await() // more connections would only wait there, and hold memory
	}
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.backlog.accepted(time.Now())
	proxied := l.isProxied(nc.RemoteAddr())
	if !proxied && l.keys == nil && l.config.WebSocket == nil {
		return nc, nil
	}
	return &conn{Conn: nc, raw: nc, listener: l, proxied: proxied, remote: remoteAddr(nc)}, nil
}

// remoteAddr returns the client's address. Clients of a Unix socket have none, so it returns that
// of the socket.
func remoteAddr(nc net.Conn) net.Addr {
	if _, ok := nc.(*net.UnixConn); ok {
		return nc.LocalAddr()
	}
	return nc.RemoteAddr()
}
