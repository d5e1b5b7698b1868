package raftnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"

	"github.com/shoalmq/shoal/cluster/internal/network/sockets"
	"github.com/shoalmq/shoal/cluster/trust"
)

// dialer dials one node for one class. It looks up the addresses each time.
type dialer struct {
	pool  *Pool
	node  string
	class Class
	last  atomic.Pointer[string]
	conn  atomic.Pointer[dialledConn] // the last dialled connection; nil once it was given up

	// dials counts the dials. gRPC makes only one at a time.
	dials int
}

// lastAddress returns the last dialled address, or "".
func (d *dialer) lastAddress() string {
	if s := d.last.Load(); s != nil {
		return *s
	}
	return ""
}

// endpoint is an address at which a node may be. at is the "ip:port" to connect to, and hostport
// the address that the node has announced: its host must be in the node's certificate.
type endpoint struct{ hostport, at string }

// endpoints returns the endpoints of the node, in the order in which to try them. The first is
// resolved by DNS, which may be wrong for half a minute after a Kubernetes pod got a new address.
func (d *dialer) endpoints() (all []endpoint, err error) {
	hostports, err := d.pool.cfg.Resolve(d.node)
	if err != nil {
		return nil, fmt.Errorf("resolve node %s: %w", d.node, err)
	}
	for _, hostport := range hostports {
		all = append(all, endpoint{hostport, hostport})
	}
	if d.pool.cfg.Heard != nil {
		for _, hostport := range hostports {
			for _, at := range d.pool.cfg.Heard(d.node, hostport) {
				if p := (endpoint{hostport, at}); !slices.Contains(all, p) {
					all = append(all, p)
				}
			}
		}
	}
	return all, nil
}

// dial connects to the node's first endpoint, or if that fails to one of the others, a
// different one each time. The others are only hints, and there may be many. Every second
// time dial tries the hint first, because the first address may belong to another node, or
// to one that is silent or has a wrong certificate.
func (d *dialer) dial(ctx context.Context, _ string) (net.Conn, error) {
	places, err := d.endpoints()
	if err != nil {
		return nil, err
	}
	timeout := dialTimeout
	if hints := places[1:]; len(hints) > 0 {
		places = []endpoint{places[0], hints[d.dials/2%len(hints)]}
		if d.dials%2 == 1 {
			slices.Reverse(places)
		}
		timeout /= 2
	}
	d.dials++
	for _, p := range places {
		var c *dialledConn
		if c, err = d.dialOne(ctx, p, timeout); err == nil {
			d.conn.Store(c)
			return c, nil
		}
	}
	return nil, err
}

func (d *dialer) dialOne(ctx context.Context, p endpoint, timeout time.Duration) (*dialledConn, error) {
	d.last.Store(&p.hostport)
	host, _, err := net.SplitHostPort(p.hostport)
	if err != nil {
		return nil, fmt.Errorf("address of node %s: %w", d.node, err)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var c net.Conn
	if route := d.pool.cfg.Route; route != nil && d.class < Probe {
		c, err = route(ctx, d.node, d.class, p.at)
	} else {
		c, err = d.pool.dialTCP(ctx, d.node, d.class, p.at)
	}
	if err != nil {
		return nil, fmt.Errorf("dial node %s at %s: %w", d.node, p.at, err)
	}
	return &dialledConn{c, host}, nil
}

// DialDirect connects to a node over the link to it, without TLS or gRPC. It refuses an address that is not
// one of the node's.
func (p *Pool) DialDirect(ctx context.Context, node string, class Class, hostport string) (net.Conn, error) {
	places, err := (&dialer{pool: p, node: node}).endpoints()
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(places, func(x endpoint) bool { return x.at == hostport }) {
		return nil, fmt.Errorf("node %s is not known to be at %s", node, hostport)
	}
	return p.dialTCP(ctx, node, class, hostport)
}

func (p *Pool) dialTCP(ctx context.Context, node string, class Class, hostport string) (c net.Conn, err error) {
	if p.cfg.Dial != nil {
		c, err = p.cfg.Dial(ctx, node, class, hostport)
	} else {
		c, err = dialerOf(class).DialContext(ctx, "tcp", hostport)
	}
	if err != nil {
		return nil, err
	}
	if class == LargeProbe {
		return inFullSegments(c), nil
	}
	return sockets.Conn(c), nil
}

// tcpDialer detects dead peers: by TCP keep-alives on idle connections, and by
// unacknowledged bytes on others.
var tcpDialer = &net.Dialer{
	Control: setDeadAfter,
	KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: time.Second, Interval: time.Second, Count: int(deadAfter / time.Second),
	},
}

// dialledConn is a connection that knows which host was dialled.
type dialledConn struct {
	net.Conn
	host string
}

var _ trust.Hosted = (*dialledConn)(nil)

// Host returns the host that the peer's certificate must name.
func (c *dialledConn) Host() string { return c.host }

// dial creates the connection object; gRPC dials on its own goroutine.
func (p *Pool) dial(node string, class Class) (*peerConn, error) {
	d := &dialer{pool: p, node: node, class: class}
	creds := p.cfg.Credentials
	if creds == nil {
		creds = insecure.NewCredentials()
	}
	cc, err := grpc.NewClient("passthrough:///"+node,
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(d.dial),
		grpc.WithAuthority("shoal"), // node names need not be valid host names
		grpc.WithUnaryInterceptor(d.call),
		grpc.WithStreamInterceptor(d.stream),
		grpc.WithNoProxy(),
		experimental.WithBufferPool(messageBuffers),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connWindowBytes),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectMax},
			MinConnectTimeout: dialTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingEvery, Timeout: pingTimeout, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(p.cfg.Codec),
			grpc.MaxCallRecvMsgSize(maxMessageBytes),
			grpc.MaxCallSendMsgSize(maxMessageBytes),
		),
	)
	if err != nil {
		return nil, err
	}
	return &peerConn{cc, d}, nil
}
