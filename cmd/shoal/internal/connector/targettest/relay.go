package targettest

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Relay passes connections on to a server, so that a test can hold or cut them at a chosen point.
type Relay struct {
	// Addr is where clients connect.
	Addr string

	server string
	trap   atomic.Pointer[trap]

	mu      sync.Mutex
	isDown  bool
	clients map[net.Conn]bool
}

// Finder returns the index of a point in the bytes that a client has sent, or -1.
type Finder func(sent []byte) int

// Text returns a Finder for the beginning of a text.
func Text(text string) Finder {
	return func(sent []byte) int { return bytes.Index(sent, []byte(text)) }
}

// Action gets the bytes from a trap's point on. The server gets them only if it sends them.
type Action func(client, server net.Conn, rest []byte)

type trap struct {
	find Finder
	act  Action
}

// StartRelay runs a relay until the test ends.
func StartRelay(t testing.TB, server string) *Relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	Must(t, err)
	r := &Relay{Addr: l.Addr().String(), server: server, clients: map[net.Conn]bool{}}
	t.Cleanup(func() {
		l.Close()
		r.SetDown(true)
	})
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go r.forward(client)
		}
	}()
	return r
}

// Trap calls act once, when a client next reaches a point. That connection waits until act returns.
func (r *Relay) Trap(find Finder, act Action) { r.trap.Store(&trap{find, act}) }

// SetDown closes all connections, and each new one until it is called with false.
func (r *Relay) SetDown(isDown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isDown = isDown; isDown {
		for client := range r.clients {
			client.Close()
		}
	}
}

func (r *Relay) admit(client net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clients[client] = true
	return !r.isDown
}

func (r *Relay) release(client net.Conn) {
	client.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.clients, client)
}

func (r *Relay) forward(client net.Conn) {
	defer r.release(client)
	if !r.admit(client) {
		return
	}
	server, err := net.Dial("tcp", r.server)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		io.Copy(client, server)
		client.Close()
	}()
	for buffer := make([]byte, 1<<20); ; {
		n, err := client.Read(buffer)
		if err != nil {
			return
		}
		if tr := r.trap.Load(); tr != nil {
			if i := tr.find(buffer[:n]); i >= 0 && r.trap.CompareAndSwap(tr, nil) {
				server.Write(buffer[:i])
				tr.act(client, server, buffer[i:n])
				continue
			}
		}
		server.Write(buffer[:n])
	}
}
