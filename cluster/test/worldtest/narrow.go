package worldtest

import (
	"context"
	"net"
	"slices"
	"syscall"
	"time"
)

const (
	// jumboMTU is the MTU of all hosts. headerBytes is what IP and TCP add to the data of a packet.
	jumboMTU    = 9000
	headerBytes = 52
	// smallMTU is that of DialSmall.
	smallMTU = 576
	// acceptedDeadAfter is DeadAfter for the end that has accepted a connection, as gRPC sets it.
	acceptedDeadAfter = 5 * time.Second
)

// Narrow silently drops the packets from one host to another that are larger than mtu. A connection stalls from its
// first large write on, until the link is mended or the writer's kernel gives up. Small writes are never joined.
func (n *Network) Narrow(from, to Host, mtu int) (mend func()) {
	w := way{from, to}
	return n.fault(func(by int) {
		if i := slices.Index(n.mtus[w], mtu); by < 0 {
			n.mtus[w] = slices.Delete(n.mtus[w], i, i+1)
		} else {
			n.mtus[w] = append(n.mtus[w], mtu)
		}
	})
}

// IsNarrow reports whether large packets between two hosts are lost in either direction.
func (n *Network) IsNarrow(a, b Host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.mtus[way{a, b}])+len(n.mtus[way{b, a}]) > 0
}

// DialSmall is Dial for a connection on which both ends send only small packets, as with TCP_MAXSEG.
func (s *Stack) DialSmall(ctx context.Context, hostport string) (net.Conn, error) {
	c, err := s.Dial(ctx, hostport)
	if near, ok := c.(*socket); ok {
		_ = near.update(func() { near.segmentBytes, near.peer.segmentBytes = smallMTU-headerBytes, smallMTU-headerBytes })
	}
	return c, err
}

// fits reports whether a link carries a packet with so much data.
func (n *Network) fits(from, to Host, dataBytes int) bool {
	mtus := n.mtus[way{from, to}]
	return len(mtus) == 0 || dataBytes+headerBytes <= slices.Min(mtus)
}

// isTooLarge reports whether a narrow link loses data that is on its way to s.
func (s *socket) isTooLarge(x segment) bool {
	return !s.net.fits(s.peer.stack.host, s.stack.host, min(len(x.data), s.segmentBytes))
}

// watchStall makes s give up when a narrow link has lost its data for too long.
func (n *Network) watchStall(s *socket) {
	isNarrow := len(n.mtus[way{s.stack.host, s.peer.stack.host}]) > 0
	switch stalls := isNarrow && slices.ContainsFunc(s.peer.incoming, s.peer.isTooLarge); {
	case !stalls && s.stall != nil:
		s.stall.Stop()
		s.stall = nil
	case stalls && s.stall == nil:
		after := acceptedDeadAfter
		if s.dialled {
			after = DeadAfter
		}
		s.stall = time.AfterFunc(after, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			if s.err != nil { // it was closed, but the end of its stream is stuck behind the data
				s.peer.abort(syscall.ECONNRESET)
			}
			s.abort(syscall.ETIMEDOUT)
		})
	}
}
