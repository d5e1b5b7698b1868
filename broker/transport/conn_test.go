package transport

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/ostest"
)

// peer is a User whose packets are a length and as many bytes. It answers each with
// itself, if it echoes, and keeps what it was told.
type peer struct {
	Conn
	echoes, holds bool // holds: it pauses after each packet

	mu       sync.Mutex
	packets  [][]byte
	held     int
	released chan struct{}
	ends     atomic.Int32
}

const pauseTest = PauseOutput << 1

func (p *peer) Receive(_ *Reader, b []byte) (size int) {
	if size = 1 + int(b[0]); size > len(b) {
		return size
	}
	p.Lock()
	defer p.Unlock()
	if p.echoes {
		p.SetOutput(append(p.Output(), b[:size]...))
	}
	if p.holds {
		p.Pause(pauseTest)
	}
	p.mu.Lock() // last: who sees the packet may resume at once
	p.packets = append(p.packets, bytes.Clone(b[1:size]))
	p.mu.Unlock()
	return size
}

func (p *peer) Written()          { p.Unlock() }
func (p *peer) ReadFailed(error)  { p.close() }
func (p *peer) WriteFailed(error) { p.close() }
func (p *peer) HoldsInput(int)    {}
func (p *peer) Handled(*Reader)   {}
func (p *peer) HoldsOutput(n int) { p.held = n }
func (p *peer) Ended()            { p.ends.Add(1) }
func (p *peer) Released()         { close(p.released) }

func (p *peer) close() {
	p.Lock()
	p.Close()
	p.Unlock()
}

func (p *peer) received() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.packets)
}

// plain hides that a connection is TCP.
type plain struct{ *net.TCPConn }

const patience = 2 * time.Minute

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for late := time.Now().Add(patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(late) {
			t.Fatalf("never: %s", what)
		}
	}
}

// wireKind says what carries a connection.
type wireKind string

const (
	overSocket wireKind = "socket"
	overStream wireKind = "stream" // its operations wait
	overTLS    wireKind = "parked TLS"
)

// openPair opens p and begins to read it. It returns the client's end.
func openPair(t *testing.T, p *peer, over wireKind) net.Conn {
	t.Helper()
	h := NewHub(1 << 20)
	h.Start()
	t.Cleanup(h.Close)
	return openAt(t, h, p, p, over)
}

// openAt is openPair for a connection of h. p is part of u.
func openAt(t *testing.T, h *Hub, u User, p *peer, over wireKind) net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	far, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	near, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	switch over {
	case overStream:
		near = plain{near.(*net.TCPConn)}
	case overTLS:
		near, far = shakeHands(t, near, far)
	}
	openOn(t, h, u, p, near, far)
	return far
}

// openOn is openAt for the two ends of a connection.
func openOn(t *testing.T, h *Hub, u User, p *peer, near, far net.Conn) {
	t.Helper()
	p.released = make(chan struct{})
	if err := errors.Join(p.Open(h, u, near), p.Park()); err != nil {
		t.Fatal(err)
	}
	p.Lock()
	p.Resume(0)
	p.Unlock()
	t.Cleanup(func() {
		far.Close()
		p.close()
		select {
		case <-p.released:
		case <-time.After(patience):
			t.Error("a goroutine of the connection goes on")
		}
		if n := p.ends.Load(); n != 1 {
			t.Errorf("the User was told %d times that the connection ends", n)
		}
	})
	far.SetDeadline(time.Now().Add(patience))
}

// eachWire runs a test over each kind of wire.
func eachWire(t *testing.T, test func(t *testing.T, over wireKind)) {
	for _, over := range []wireKind{overSocket, overStream, overTLS} {
		t.Run(string(over), func(t *testing.T) { test(t, over) })
	}
}

// Packets arrive whole and in order, however their bytes come, and so do the answers.
func TestPacketsInPieces(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		p := &peer{echoes: true}
		far := openPair(t, p, over)
		var all []byte
		for i := range 200 {
			all = append(append(all, byte(i)), bytes.Repeat([]byte{byte(i)}, i)...)
		}
		go func() {
			for rest, n := all, 1; len(rest) > 0; n++ {
				piece := min(n%97+1, len(rest))
				far.Write(rest[:piece])
				rest = rest[piece:]
			}
		}()
		got := make([]byte, len(all))
		if _, err := io.ReadFull(far, got); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, all) {
			t.Error("the answers are not what was sent")
		}
		if n := p.received(); n != 200 {
			t.Errorf("%d packets, want 200", n)
		}
	})
}

// Nothing is handled while a connection is paused, not even what has been read.
func TestPause(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		p := &peer{holds: true}
		far := openPair(t, p, over)
		far.Write([]byte{1, 'a', 1, 'b', 1, 'c', 1})
		for want := 1; want <= 3; want++ {
			await(t, "the next packet", func() bool { return p.received() == want })
			p.Lock()
			if p.Paused() != pauseTest {
				t.Errorf("paused for %b", p.Paused())
			}
			p.Resume(pauseTest)
			p.Unlock()
		}
		await(t, "all is handled", func() bool {
			p.Lock()
			defer p.Unlock()
			return p.Quiet()
		})
		if n := p.received(); n != 3 {
			t.Errorf("%d packets, want 3", n)
		}
	})
}

// TestNothingIsForgotten: epoll reports only what is new, so a connection must know by itself
// when something is left to read: after a pause, after a read that filled its room, and when the
// client goes right after its last packet.
func TestNothingIsForgotten(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		for seed := range uint64(20) {
			p := &peer{holds: seed%2 == 0}
			far := openPair(t, p, over)
			over := make(chan struct{})
			go func() { // ends every pause at once
				for {
					select {
					case <-over:
						return
					default:
					}
					p.Lock()
					if p.Paused()&pauseTest != 0 {
						p.Resume(pauseTest)
					}
					p.Unlock()
					runtime.Gosched()
				}
			}()
			r := rand.New(rand.NewPCG(seed, 0))
			all := bytes.Repeat([]byte{3, 'a', 'b', 'c'}, 600+int(seed))
			for rest := all; len(rest) > 0; {
				n := min(len(rest), []int{1 + r.IntN(10), maxInlineBytes, maxInlineBytes + 1, 1 + r.IntN(2*maxInlineBytes)}[r.IntN(4)])
				if _, err := far.Write(rest[:n]); err != nil {
					t.Fatal(err)
				}
				rest = rest[n:]
			}
			if seed%4 < 2 { // nothing more may come that would wake the reader
				await(t, "all packets", func() bool { return p.received() == len(all)/4 })
			}
			far.Close()
			await(t, "the end is noticed", func() bool { return p.ends.Load() == 1 })
			close(over)
			if n := p.received(); n != len(all)/4 {
				t.Errorf("%d packets, want %d", n, len(all)/4)
			}
		}
	})
}

// TestEndWithLastPacket: what arrives at once with the end of the connection does not hide it.
func TestEndWithLastPacket(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		p := &peer{}
		far := openPair(t, p, over)
		far.Write([]byte{1, 'a'})
		await(t, "the first packet", func() bool { return p.received() == 1 })
		p.Lock()
		p.Pause(pauseTest)
		p.Unlock()
		far.Write([]byte{1, 'b'})
		far.Close()
		p.Lock()
		p.Resume(pauseTest)
		p.Unlock()
		await(t, "the end is noticed", func() bool { return p.ends.Load() == 1 })
		if n := p.received(); n != 2 {
			t.Errorf("%d packets, want 2", n)
		}
	})
}

// Whole packets that were read are handled after a pause, however short it was: nothing more
// may come that would wake the reader.
func TestShortPauses(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		p := &peer{}
		far := openPair(t, p, over)
		const bursts, burst = 300, 100
		for i := range bursts {
			far.Write(bytes.Repeat([]byte{1, 'x'}, burst))
			for p.received() == i*burst {
				runtime.Gosched()
			}
			for range 10 * burst { // while the burst is handled, for the most part
				p.Lock()
				p.Pause(pauseTest)
				p.Unlock()
				p.Lock()
				p.Resume(pauseTest)
				p.Unlock()
			}
			await(t, "the packets of a burst", func() bool { return p.received() == (i+1)*burst })
		}
	})
}

// A client that does not read is not read either, and gets everything once it reads.
func TestClientDoesNotRead(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		p := &peer{echoes: true}
		far := openPair(t, p, over)
		packet := append([]byte{255}, make([]byte, 255)...)
		big := make([]byte, 16<<20)
		p.Lock()
		p.SetOutput(append(p.Output(), big...))
		p.Unlock()
		far.Write(packet)
		await(t, "reading pauses", func() bool { return p.Paused()&PauseOutput != 0 })
		await(t, "the connection knows since when", func() bool { return p.Stuck.Load() != 0 })
		if n, err := io.CopyN(io.Discard, far, int64(len(big)+len(packet))); err != nil {
			t.Fatalf("after %d bytes: %v", n, err)
		}
		far.Write(packet)
		if _, err := io.ReadFull(far, packet); err != nil {
			t.Fatal(err)
		}
		await(t, "nothing waits or is held", func() bool { // the writer counts after the client has read
			p.Lock()
			defer p.Unlock()
			return p.Pending() == 0 && p.held == 0
		})
	})
}

// Finish lets the client read what was written before, and discards what it sends.
func TestFinish(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		p := &peer{}
		far := openPair(t, p, over)
		word := bytes.Repeat([]byte("goodbye"), 100_000)
		p.Lock()
		p.SetOutput(append(p.Output(), word...))
		p.Finish()
		p.Unlock()
		far.Write([]byte{1, 'x'})
		got := make([]byte, len(word))
		if _, err := io.ReadFull(far, got); err != nil || !bytes.Equal(got, word) {
			t.Fatalf("the last words did not come: %v", err)
		}
		if _, err := far.Read(got); err == nil || errors.Is(err, errNotReady) {
			t.Error("the connection goes on")
		}
		if n := p.received(); n != 0 {
			t.Errorf("%d packets were handled after the end", n)
		}
	})
}

// A client that has gone with everything read shows as hung up, unlike one that has
// left something.
func TestHungUp(t *testing.T) {
	if !ostest.Linux {
		t.Skip("it cannot be known without epoll")
	}
	p := &peer{holds: true}
	far := openPair(t, p, overSocket)
	far.Write([]byte{1, 'a'})
	hungUp := func() bool {
		p.Lock()
		defer p.Unlock()
		return p.HungUp()
	}
	await(t, "the packet is handled", func() bool { return p.received() == 1 })
	if hungUp() {
		t.Error("the client is there")
	}
	far.Write([]byte{1, 'b'})
	far.Close()
	await(t, "the last packet has come", func() bool {
		p.Lock()
		defer p.Unlock()
		return p.wire().hasUnread()
	})
	if hungUp() {
		t.Error("something is unread")
	}
	p.Lock()
	p.Resume(pauseTest)
	p.Unlock()
	await(t, "the last packet is handled", func() bool { return p.received() == 2 })
	await(t, "nothing is left", hungUp)
}
