package worldtest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// Gossip is Listen for memberlist. Its dials end with stop.
func (s *Stack) Gossip(stop context.Context, hostport string) (memberlist.Transport, error) {
	l, err := s.Listen(hostport)
	if err != nil {
		return nil, err
	}
	return gossipTransport{l.(*listener), stop}, nil
}

type gossipTransport struct {
	*listener
	stop context.Context
}

func (g gossipTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return g.addr.Addr().AsSlice(), int(g.addr.Port()), nil
}

func (g gossipTransport) WriteTo(b []byte, hostport string) (time.Time, error) {
	addr, err := netip.ParseAddrPort(hostport)
	if err != nil {
		return time.Time{}, err
	}
	n := g.stack.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if to := n.listeners[addr]; to != nil && !g.stack.dead && n.passes(g.stack.host, to.stack.host) && n.fits(g.stack.host, to.stack.host, len(b)) {
		select {
		case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: g.Addr(), Timestamp: time.Now()}:
		default:
		}
	}
	return time.Now(), nil
}

func (g gossipTransport) DialTimeout(hostport string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(g.stop, timeout)
	defer cancel()
	return g.stack.Dial(ctx, hostport)
}

func (g gossipTransport) PacketCh() <-chan *memberlist.Packet { return g.packets }
func (g gossipTransport) StreamCh() <-chan net.Conn           { return g.accepted }
func (g gossipTransport) Shutdown() error                     { return g.Close() }
