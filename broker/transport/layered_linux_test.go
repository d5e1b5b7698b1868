//go:build !portable

package transport

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// narrowPair returns the ends of a connection in which near can write only about 8 KiB ahead.
func narrowPair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.SetsockoptInt(fds[0], unix.SOL_SOCKET, unix.SO_SNDBUF, 4<<10); err != nil {
		t.Fatal(err)
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		defer f.Close()
		if ends[i], err = net.FileConn(f); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ends[i].Close() })
	}
	return ends[0], ends[1]
}

func startHub(t *testing.T) *Hub {
	h := NewHub(1 << 20)
	h.Start()
	t.Cleanup(h.Close)
	return h
}

// locked returns a question that is asked with p locked.
func (p *peer) locked(question func() bool) func() bool {
	return func() bool {
		p.Lock()
		defer p.Unlock()
		return question()
	}
}

// corked keeps what is written while held is not nil.
type corked struct {
	net.Conn
	held *bytes.Buffer
}

func (c *corked) Write(b []byte) (int, error) {
	if c.held != nil {
		return c.held.Write(b)
	}
	return c.Conn.Write(b)
}

// openCorked opens p over TLS. What client writes stays in records, for the test to write to far.
func openCorked(t *testing.T, p *peer) (client *tls.Conn, records *bytes.Buffer, far net.Conn) {
	near, far := narrowPair(t)
	cork := &corked{Conn: far}
	server, client := shakeHands(t, near, cork)
	cork.held = new(bytes.Buffer)
	openOn(t, startHub(t), p, p, server, far)
	return client, cork.held, far
}

// A parked connection has no goroutine, even in the middle of a record, and continues at any byte.
func TestRecordInPieces(t *testing.T) {
	p := &peer{}
	client, records, far := openCorked(t, p)
	client.Write([]byte{1, 'a'})
	client.Write([]byte{1, 'b'})
	for _, b := range records.Bytes() {
		far.Write([]byte{b})
		await(t, "the byte is read and no goroutine is left", p.locked(func() bool { return p.Quiet() && p.refs == 1 }))
	}
	if n := p.received(); n != 2 {
		t.Errorf("%d packets, want 2", n)
	}
}

// Records that arrive together are all handled, and so is a close_notify behind them, although
// nothing more comes that would wake the reader.
func TestRecordsInOneSegment(t *testing.T) {
	for _, size := range []struct{ records, packetsInEach int }{{3, 1}, {1000, 1}, {1, maxInlineBytes / 2}, {1, 3000}} {
		p := &peer{}
		client, records, far := openCorked(t, p)
		await(t, "it is idle", p.locked(p.Quiet))
		for range size.records {
			client.Write(bytes.Repeat([]byte{1, 'a'}, size.packetsInEach))
		}
		client.CloseWrite()
		far.SetWriteDeadline(time.Time{}) // CloseWrite has set one
		far.Write(records.Bytes())
		await(t, "the end is noticed", func() bool { return p.ends.Load() == 1 })
		if n := p.received(); n != size.records*size.packetsInEach {
			t.Errorf("%+v: %d packets", size, n)
		}
	}
}

// Input that only TLS holds is unread input: a takeover waits for it, and its client has not hung up.
func TestInputInsideLayers(t *testing.T) {
	near, far := narrowPair(t)
	server, client := shakeHands(t, near, far)
	client.Write([]byte{0, 1, 'a'})
	far.Close()
	if _, err := server.Read(make([]byte, 1)); err != nil { // as a handshake that reads too much
		t.Fatal(err)
	}
	p := &peer{released: make(chan struct{})}
	if err := errors.Join(p.Open(startHub(t), p, server), p.Park()); err != nil {
		t.Fatal(err)
	}
	p.Lock()
	if quiet, hungUp := p.Quiet(), p.HungUp(); quiet || hungUp {
		t.Errorf("quiet: %v, hung up: %v", quiet, hungUp)
	}
	p.Resume(0)
	p.Unlock()
	<-p.released
	if n := p.received(); n != 1 {
		t.Errorf("%d packets, want 1", n)
	}
}

// A connection that ends during its handshake is not parked, and its socket is closed.
func TestParkAfterClose(t *testing.T) {
	near, far := narrowPair(t)
	server, _ := shakeHands(t, near, far)
	p := &peer{released: make(chan struct{})}
	if err := p.Open(startHub(t), p, server); err != nil {
		t.Fatal(err)
	}
	p.Lock()
	p.Hold()
	p.Close()
	p.input.mustInterrupt = false // as if Park came just before the interrupt
	p.Unlock()
	if err := p.Park(); err != nil || p.stream.parked != nil {
		t.Errorf("parked: %v, %v", p.stream.parked != nil, err)
	}
	p.Drop()
	<-p.released
	if _, err := io.ReadAll(far); err != nil {
		t.Error(err)
	}
}

// Output is not lost, doubled or reordered if the socket takes only a part of each record.
func TestRecordsWaitForRoom(t *testing.T) {
	near, far := narrowPair(t)
	server, client := shakeHands(t, near, far)
	p := &peer{}
	openOn(t, startHub(t), p, p, server, far)
	want := make([]byte, 300_000)
	for i := range want {
		want[i] = byte(i % 251)
	}
	p.Lock()
	p.SetOutput(append(p.Output(), want...))
	p.Finish()
	p.Unlock()
	await(t, "the encoded output counts as held", p.locked(func() bool {
		return p.output.blocked && p.held >= cap(p.output.unsent.b)+maxStreamWrite/2
	}))
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes of %d, %v", len(got), len(want), err)
	}
}

// answering is a layer that takes each byte ping from the input, and writes answer for it. That is
// also its closing message.
type answering struct {
	movable
	answer []byte
	closed bool
}

const ping = 0xFF

func (a *answering) NetConn() net.Conn     { return a.Conn }
func (a *answering) MoveTo(below net.Conn) { a.Conn = below }
func (*answering) Shrink() bool            { return false }

func (a *answering) Read(b []byte) (int, error) {
	for {
		if n, err := a.Conn.Read(b[:1]); err != nil || b[0] != ping {
			return n, err
		}
		a.Write(a.answer)
	}
}

func (a *answering) CloseWrite() error {
	if !a.closed {
		a.closed = true
		a.Write(a.answer)
	}
	return nil
}

// What the layers write by themselves is sent when the socket has room, although the User has no output.
func TestAnswersWaitForRoom(t *testing.T) {
	for _, cause := range []string{"ping", "finish"} {
		t.Run(cause, func(t *testing.T) {
			near, far := narrowPair(t)
			p, answer := &peer{}, bytes.Repeat([]byte("pong"), maxUnsentBytes/4)
			openOn(t, startHub(t), p, p, &answering{movable: movable{near}, answer: answer}, far)
			await(t, "it is idle", p.locked(p.Quiet)) // a reader would send the closing message too
			if cause == "ping" {
				far.Write([]byte{ping})
			} else {
				p.Lock()
				p.Finish()
				p.Unlock()
			}
			await(t, "the client counts as stuck", func() bool { return p.Stuck.Load() != 0 })
			got := make([]byte, len(answer))
			if n, err := io.ReadFull(far, got); err != nil || !bytes.Equal(got, answer) {
				t.Fatalf("%d bytes, %v", n, err)
			}
			await(t, "nothing is held", p.locked(func() bool { return p.Stuck.Load() == 0 && p.held == 0 }))
		})
	}
}

// A client cannot fill the memory with answers that it does not read.
func TestUnreadAnswers(t *testing.T) {
	near, far := narrowPair(t)
	p := &peer{}
	openOn(t, startHub(t), p, p, &answering{movable: movable{near}, answer: []byte("pong")}, far)
	far.Write(bytes.Repeat([]byte{ping}, maxUnsentBytes/2))
	await(t, "the connection ends", func() bool { return p.ends.Load() == 1 })
}

// Pings do not count as a sign of life, and a packet behind many of them is handled.
func TestPacketBehindPings(t *testing.T) {
	near, far := narrowPair(t)
	p := &peer{}
	openOn(t, startHub(t), p, p, &answering{movable: movable{near}}, far)
	pings := bytes.Repeat([]byte{ping}, 3*maxInlineBytes)
	await(t, "it is idle", p.locked(p.Quiet))
	far.Write(pings)
	await(t, "the pings are read", p.locked(p.Quiet))
	if p.Heard.Load() != 0 {
		t.Error("the client was heard")
	}
	far.Write(append(pings, 1, 'a'))
	await(t, "the packet", func() bool { return p.received() == 1 })
}

// One read takes a bounded number of bytes from the socket, even if none of them is input for the
// User. Other connections wait for that read.
func TestReadOfPingsIsBounded(t *testing.T) {
	near, far := narrowPair(t)
	p := &peer{released: make(chan struct{})}
	if err := errors.Join(p.Open(startHub(t), p, &answering{movable: movable{near}}), p.Park()); err != nil {
		t.Fatal(err)
	}
	far.Write(bytes.Repeat([]byte{ping}, 200))
	n, err := p.wire().Read(make([]byte, 100))
	if n != 0 || !errors.Is(err, errNotReady) || !p.wire().hasBuffered() || !p.socket.hasUnread() {
		t.Errorf("%d, %v; to be read again: %v; left in the socket: %v", n, err, p.wire().hasBuffered(), p.socket.hasUnread())
	}
	p.close()
	<-p.released
}

// TestWaitingRecordsAreTrimmed: a client of TLS that is slow to read holds only the part of a write that is not sent.
func TestWaitingRecordsAreTrimmed(t *testing.T) {
	p := &peer{}
	openNarrow(t, p, overTLS)
	p.Lock()
	p.SetOutput(append(p.Output(), make([]byte, maxStreamWrite)...))
	p.Unlock()
	await(t, "the socket is full", p.locked(func() bool { return p.output.blocked }))
	l := p.stream.parked
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := cap(l.unsent.b); l.unsent.sent > 0 || n > maxStreamWrite {
		t.Errorf("a buffer of %d bytes waits, of which %d are sent", n, l.unsent.sent)
	}
}

// shrinking is a layer that has memory to free after each Read.
type shrinking struct {
	answering
	isLarge atomic.Bool
}

func (s *shrinking) Read(b []byte) (int, error) {
	s.isLarge.Store(true)
	return s.Conn.Read(b)
}

func (s *shrinking) Shrink() bool { return s.isLarge.Swap(false) }

// TestLayersShrinkAfterLastInput: memory is freed also if the last input comes right after the layers have shrunk.
func TestLayersShrinkAfterLastInput(t *testing.T) {
	near, far := narrowPair(t)
	p, top := &peer{}, &shrinking{answering: answering{movable: movable{near}}}
	openOn(t, startHub(t), p, p, top, far)
	for packets := 1; packets <= 3; packets++ {
		far.Write([]byte{0})
		await(t, "the packet arrives", func() bool { return p.received() == packets })
	}
	await(t, "the layers shrink", func() bool { return !top.isLarge.Load() })
}
