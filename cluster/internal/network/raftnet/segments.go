package raftnet

import "net"

// dialerOf returns the dialer for a class of connections.
func dialerOf(class Class) *net.Dialer {
	d := *tcpDialer
	switch class {
	case Probe:
		d.Control = setSmallSegments
	case LargeProbe: // it is seldom used, and Probe notices a dead peer
		d.KeepAlive, d.KeepAliveConfig = -1, net.KeepAliveConfig{}
	}
	return &d
}

// fullSegments is a connection that sends what is written in packets of the largest size, one by one.
type fullSegments struct {
	*net.TCPConn
	bytes int // the data in such a packet
}

// SegmentBytes returns how many bytes fill a packet of the LargeProbe connection to node. If that is not
// known, it returns enough for any.
func (p *Pool) SegmentBytes(node string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.conns[connKey{node, LargeProbe}]; c != nil {
		if dialled := c.dialer.conn.Load(); dialled != nil {
			if full, ok := dialled.Conn.(*fullSegments); ok {
				return min(full.bytes, maxSegmentBytes)
			}
		}
	}
	return maxSegmentBytes
}

// Drop closes one connection to node. Calls on it fail, and the next one dials at once.
func (p *Pool) Drop(node string, class Class) { p.drop(node, class) }
