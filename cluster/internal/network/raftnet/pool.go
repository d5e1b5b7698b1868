package raftnet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
)

// Class says what a connection is for, so that one kind of traffic never waits
// behind another.
type Class int

const (
	// Control carries heartbeats, votes, pre-votes, TimeoutNow and leases.
	Control Class = iota
	// Append carries AppendEntries and snapshots.
	Append
	// Data carries the callers' own services.
	Data
	// Probe finds out whether the link to a node works. It is always direct: see PoolConfig.Route. On Linux
	// its packets are small, also those of the TLS handshake.
	Probe
	// LargeProbe finds out whether the link carries the largest packets. It is always direct too.
	LargeProbe
)

func (c Class) String() string {
	switch c {
	case Control:
		return "control"
	case Append:
		return "append"
	case Data:
		return "data"
	case Probe:
		return "probe"
	case LargeProbe:
		return "large probe"
	}
	return fmt.Sprintf("class %d", int(c))
}

// ErrClosed is returned by methods of something that has been closed.
var ErrClosed = errors.New("closed")

// PoolConfig says how a Pool reaches nodes.
type PoolConfig struct {
	// Resolve returns the "host:port" at which a node may be, in the order in which to try
	// them. A host may be a DNS name, which is resolved at each dial. Resolve is called at
	// each dial and each Conn, so it must be fast, and safe for concurrent use.
	Resolve func(node string) (hostports []string, err error)
	// Heard, if not nil, returns the "ip:port" addresses at which gossip has heard a node that
	// announces hostport. They are tried if hostport's host is not found there. It must be fast, and
	// safe for concurrent use.
	Heard func(node, hostport string) []string
	// Credentials, if not nil, secure the connections. The connections passed to them know
	// their host: see trust.Hosted.
	Credentials credentials.TransportCredentials
	Log         *slog.Logger
	// Cluster, if not nil, returns the id of this node's cluster, "" if it has none yet. Nodes of other
	// clusters then refuse calls. It must be fast, and safe for concurrent use.
	Cluster func() string
	// Codec, if not nil, replaces the Codec of this package: see Counting.
	Codec encoding.CodecV2
	// Route, if not nil, makes all connections but those of Probe and LargeProbe: with DialDirect, or through other nodes.
	Route func(ctx context.Context, node string, class Class, hostport string) (net.Conn, error)
	// Dial, if not nil, replaces the TCP dial. Tests use it to cut and slow down links.
	Dial func(ctx context.Context, node string, class Class, hostport string) (net.Conn, error)
	// Fault, if not nil, sees every raft message. Tests use it to drop, delay and hold
	// messages.
	Fault Fault
	// Context, if not nil, replaces the context of each call. Tests use it to give calls more time.
	Context func(context.Context) context.Context
}

// Pool holds one gRPC connection for each (node, Class). It is safe for
// concurrent use.
type Pool struct {
	cfg    PoolConfig
	mu     sync.Mutex
	conns  map[connKey]*peerConn
	closed bool
}

type connKey struct {
	node  string
	class Class
}

type peerConn struct {
	*grpc.ClientConn
	dialer *dialer
}

// NewPool returns an empty pool. Nothing is dialled before Conn is called.
func NewPool(c PoolConfig) *Pool {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Codec == nil {
		c.Codec = Codec
	}
	return &Pool{cfg: c, conns: make(map[connKey]*peerConn)}
}

// Conn returns the connection to node for class. It does not wait until the connection is
// established: calls on it wait, or fail at once while the node cannot be reached. If
// Resolve does not return the last dialled address any more, the connection is replaced,
// and calls on the old one fail. The pool closes the connection.
func (p *Pool) Conn(node string, class Class) (*grpc.ClientConn, error) {
	hostports, err := p.cfg.Resolve(node)
	cc, stale, err := p.conn(connKey{node, class}, hostports, err)
	if stale != nil {
		stale.Close() // not under mu: it waits for gRPC's goroutines
	}
	return cc, err
}

// conn returns the connection for key, and the stale one that it replaces, if any.
func (p *Pool) conn(key connKey, hostports []string, resolveErr error) (cc *grpc.ClientConn, stale *peerConn, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, nil, ErrClosed
	}
	if old := p.conns[key]; old != nil {
		dialled := old.dialer.lastAddress()
		if resolveErr != nil || dialled == "" || slices.Contains(hostports, dialled) {
			return old.ClientConn, nil, nil
		}
		p.cfg.Log.Info("a node has a new address", "peer", key.node, "class", key.class, "from", dialled, "to", hostports[0])
		delete(p.conns, key)
		stale = old
	}
	if resolveErr != nil {
		return nil, stale, fmt.Errorf("resolve node %s: %w", key.node, resolveErr)
	}
	c, err := p.dial(key.node, key.class)
	if err != nil {
		return nil, stale, fmt.Errorf("connect to node %s: %w", key.node, err)
	}
	p.conns[key] = c
	return c.ClientConn, stale, nil
}

// Redial ends gRPC's reconnect backoff, if there is one, so that the next call dials at once. It
// replaces the connection, because gRPC's own method for this reads a map that others may be
// changing.
func (p *Pool) Redial(node string, class Class) {
	key := connKey{node, class}
	p.mu.Lock()
	c := p.conns[key]
	if c == nil || c.GetState() != connectivity.TransientFailure {
		p.mu.Unlock()
		return
	}
	delete(p.conns, key)
	p.mu.Unlock()
	c.Close()
}

// Forget closes the connections to node; calls on them fail.
func (p *Pool) Forget(node string) { p.drop(node, Control, Append, Data, Probe, LargeProbe) }

// Prune forgets the nodes for which Resolve has no address any more. gRPC would try to reach them for ever.
func (p *Pool) Prune() {
	nodes := map[string]bool{}
	p.mu.Lock()
	for key := range p.conns {
		nodes[key.node] = true
	}
	p.mu.Unlock()
	for node := range nodes {
		if _, err := p.cfg.Resolve(node); err != nil {
			p.Forget(node)
		}
	}
}

// Reconnect closes the connections to node that PoolConfig.Route has made. Calls on them fail, and
// the next ones dial at once.
func (p *Pool) Reconnect(node string) { p.drop(node, Control, Append, Data) }

func (p *Pool) drop(node string, classes ...Class) {
	var old []*peerConn
	p.mu.Lock()
	for _, class := range classes {
		if c := p.conns[connKey{node, class}]; c != nil {
			old = append(old, c)
			delete(p.conns, connKey{node, class})
		}
	}
	p.mu.Unlock()
	for _, c := range old {
		if socket := c.dialer.conn.Load(); socket != nil {
			socket.Close() // or gRPC's graceful close waits for seconds on a dead link
		}
		c.Close()
	}
}

// Close closes all connections; Conn fails from then on.
func (p *Pool) Close() error {
	p.mu.Lock()
	old := p.conns
	p.conns, p.closed = nil, true
	p.mu.Unlock()
	var errs []error
	for _, c := range old {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
