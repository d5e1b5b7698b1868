package broker_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// slowListener accepts pipes that are opening until they are closed.
type slowListener struct {
	*pipeListener
	opening, early atomic.Int64
}

func (l *slowListener) Accept() (net.Conn, error) {
	nc, err := l.pipeListener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: nc, slow: l, closed: make(chan struct{})}, nil
}

type slowConn struct {
	net.Conn
	slow   *slowListener
	once   atomic.Bool
	closed chan struct{}
}

var _ access.Handshaker = (*slowConn)(nil)

func (c *slowConn) Proxied() bool { return false }

func (c *slowConn) Held() int { return 0 }

func (c *slowConn) Handshake(func(net.Addr) error) (*access.Peer, error) {
	c.slow.opening.Add(1)
	<-c.closed
	c.slow.opening.Add(-1)
	return nil, net.ErrClosed
}

func (c *slowConn) Read(p []byte) (int, error) {
	c.slow.early.Add(1)
	return c.Conn.Read(p)
}

func (c *slowConn) Write(p []byte) (int, error) {
	c.slow.early.Add(1)
	return c.Conn.Write(p)
}

func (c *slowConn) Close() error {
	if c.once.CompareAndSwap(false, true) {
		close(c.closed)
	}
	return c.Conn.Close()
}

// TestCloseWhileOpening: a connection that is opening is closed with the broker,
// and nothing of MQTT happens on it before.
func TestCloseWhileOpening(t *testing.T) {
	n := newNode(t)
	slow := &slowListener{pipeListener: newPipeListener()}
	n.serve(slow)
	nc := slow.dial()
	defer nc.Close()
	go nc.Write([]byte{0xC0, 0}) // what would be read
	await(t, "Handshake", func() bool { return slow.opening.Load() == 1 })
	ctx, cancel := context.WithTimeout(context.Background(), mqtttest.Timeout)
	defer cancel()
	if err := n.broker.Close(ctx); err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if slow.opening.Load() != 0 || slow.early.Load() != 0 {
		t.Errorf("%d are opening, %d reads and writes", slow.opening.Load(), slow.early.Load())
	}
}
