package raftnet

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"
)

// TestSilentStranger: whoever connects to the port for nodes and says nothing is soon gone. Otherwise strangers could take
// all file descriptors, and the disk and the clients need some.
func TestSilentStranger(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(ServerOptions("a", nil, nil)...)
	go s.Serve(l)
	defer s.Stop()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(handshakeTimeout + time.Minute))
	for b := make([]byte, 100); err == nil; { // the server's settings may come first
		_, err = c.Read(b)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}
