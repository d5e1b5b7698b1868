package raftnet

import (
	"errors"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestSilentStranger: whoever connects to the port for nodes and says nothing is soon gone. Otherwise strangers could take
// all file descriptors, and the disk and the clients need some.
func TestSilentStranger(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b := newBook()
		l, err := b.listen()
		if err != nil {
			t.Fatal(err)
		}
		s := grpc.NewServer(ServerOptions("a", nil, nil)...)
		go s.Serve(l)
		defer s.Stop()
		c, err := b.net.Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetReadDeadline(time.Now().Add(handshakeTimeout + time.Second))
		for b := make([]byte, 100); err == nil; { // the server's settings may come first
			_, err = c.Read(b)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the connection is still open")
		}
	})
}
