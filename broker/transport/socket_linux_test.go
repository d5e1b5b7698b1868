//go:build !portable

package transport

import (
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// accepted returns both ends of a new TCP connection.
func accepted(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return server.(*net.TCPConn), client.(*net.TCPConn)
}

// openBy opens a connection that p watches, and begins to read it. of is part of u.
func openBy(t *testing.T, p *poller, h *Hub, u User, of *peer, nc *net.TCPConn) {
	t.Helper()
	of.released = make(chan struct{})
	of.hub, of.user, of.Conn.refs = h, u, 1
	socket, err := socketOf(nc)
	if err != nil {
		t.Fatal(err)
	}
	p.adopt(&of.socket, socket)
	of.Lock()
	of.Resume(0)
	of.Unlock()
}

// TestPollerForgets: a closed socket leaves nothing behind, and an event that is
// still on its way finds nobody.
func TestPollerForgets(t *testing.T) {
	p, err := newPoller(new(sync.WaitGroup))
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	for range 3 {
		server, _ := accepted(t)
		c := &Conn{}
		of, err := socketOf(server)
		if err != nil {
			t.Fatal(err)
		}
		p.adopt(&c.socket, of)
		c.socket.arm(c, true, false, false)
		owner := ownerOf(c.socket.fd)
		if owner.Load() != c {
			t.Error("the connection is not found")
		}
		c.socket.Close()
		if owner.Load() == c {
			t.Error("the connection is not forgotten")
		}
	}
}

// TestHangUpIsReportedOnce: epoll reports a socket whose client has gone again and again, also
// when nobody waits for it. That must not keep the poller busy.
func TestHangUpIsReportedOnce(t *testing.T) {
	p, err := newPoller(new(sync.WaitGroup))
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	h := NewHub(1 << 20)
	connect := func(u *peer) (client *net.TCPConn) {
		server, client := accepted(t)
		openBy(t, p, h, u, u, server)
		return client
	}
	reports := make(map[int32]int) // by descriptor
	events := make([]unix.EpollEvent, epollEvents)
	poll := func() {
		n, err := unix.EpollWait(p.fd, events, 1) // another goroutine may have handled all of them
		if err != nil && err != unix.EINTR {
			t.Fatal(err)
		}
		for i := range events[:max(n, 0)] {
			reports[events[i].Fd]++
			dispatch(&events[i])
		}
	}
	gone, here := &peer{}, &peer{}
	client := connect(gone)
	gone.Lock()
	gone.Pause(pauseTest)
	gone.Unlock()
	client.SetLinger(0)
	client.Close()
	for reports[gone.socket.fd] == 0 {
		poll()
	}
	client = connect(here)
	for i := range 20 { // in each round the poller would hear of the other socket again
		if _, err := client.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		for here.received() == i {
			poll()
		}
	}
	if n := reports[gone.socket.fd]; n > 2 {
		t.Errorf("the hang-up was reported %d times", n)
	}
	for _, u := range []*peer{gone, here} {
		u.close()
		<-u.released
	}
}

// slowPeer handles its first packet for a long time, and its second until served is closed.
type slowPeer struct {
	peer
	served chan struct{}
}

func (p *slowPeer) Receive(r *Reader, b []byte) (size int) {
	if size = p.peer.Receive(r, b); size > len(b) {
		return size
	}
	switch p.received() {
	case 1:
		time.Sleep(2 * maxInlineTime)
	case 2:
		<-p.served
	}
	return size
}

// TestSlowPacketsLeavePoller: if the packets of one read take long, other clients of the same
// poller do not wait for all of them.
func TestSlowPacketsLeavePoller(t *testing.T) {
	t.Parallel()
	h := NewHub(1 << 20)
	h.Start()
	t.Cleanup(h.Close)
	slow := &slowPeer{served: make(chan struct{})}
	far := openAt(t, h, slow, &slow.peer, overSocket)
	others := make([]peer, runtime.GOMAXPROCS(0)) // one of them has the same poller
	ends := make([]net.Conn, len(others))
	for i := range others {
		ends[i] = openAt(t, h, &others[i], &others[i], overSocket)
	}
	defer close(slow.served)
	far.Write([]byte{1, 'a', 1, 'b', 1, 'c'})
	await(t, "the slow packets have begun", func() bool { return slow.received() > 0 })
	for i := range others {
		ends[i].Write([]byte{1, 'x'})
		await(t, "the packet of another client", func() bool { return others[i].received() == 1 })
	}
}

// blockedPeer handles packets for a long time.
type blockedPeer struct {
	peer
	begun chan<- struct{}
	end   <-chan struct{}
}

func (p *blockedPeer) Receive(r *Reader, b []byte) (size int) {
	select {
	case p.begun <- struct{}{}:
		<-p.end
	case <-p.end:
	}
	return p.peer.Receive(r, b)
}

// TestBusyPollerIsRelieved: when many sockets have something to read, the poller goes on to watch
// the others. It does so too if it is told that its goroutine will be busy.
func TestBusyPollerIsRelieved(t *testing.T) {
	t.Parallel()
	var tasks sync.WaitGroup
	p, err := newPoller(&tasks)
	if err != nil {
		t.Fatal(err)
	}
	h := NewHub(1 << 20)
	begun, end := make(chan struct{}), make(chan struct{})
	var all []*blockedPeer
	t.Cleanup(func() {
		close(end)
		for _, u := range all {
			u.close()
			<-u.released
		}
		p.close()
		tasks.Wait()
	})
	connect := func() {
		server, client := accepted(t)
		u := &blockedPeer{begun: begun, end: end}
		all = append(all, u)
		openBy(t, p, h, u, &u.peer, server)
		if _, err := client.Write([]byte{1, 'a'}); err != nil {
			t.Fatal(err)
		}
	}
	for range epollEvents {
		connect()
	}
	p.ensureWaiter()
	<-begun // and now the first goroutine waits
	connect()
	<-begun
	p.ensureWaiter()
	connect()
	<-begun
}

// TestLongFlushRelievesPoller: before somebody writes to many connections, another goroutine takes
// over from the poller.
func TestLongFlushRelievesPoller(t *testing.T) {
	h := NewHub(1 << 20)
	h.Start()
	t.Cleanup(h.Close)
	peers := make([]peer, connsPerFlush+1)
	for i := range peers {
		openAt(t, h, &peers[i], &peers[i], overSocket)
	}
	relieved := 0
	h.flusher.beforeLongFlush = func() { relieved++ }
	for _, some := range [][]peer{peers[:connsPerFlush], peers} {
		h.Enter()
		for i := range some {
			p := &some[i]
			p.Lock()
			p.SetOutput(append(p.Output(), 0))
			p.Unlock()
		}
		h.Leave()
	}
	if relieved != 1 {
		t.Errorf("the poller was relieved %d times, want once", relieved)
	}
}
