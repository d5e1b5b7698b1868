//go:build !portable

package transport

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"
)

// TestOneWriter: a socket takes no more. Before its writer has noted that it must wait, the poller
// reports that there is room again. Still only one goroutine writes, so all bytes arrive in order.
func TestOneWriter(t *testing.T) {
	p := &peer{}
	far := openPair(t, p, overSocket)
	p.hub.Enter() // the flusher leaves the output to this test
	defer p.hub.Leave()
	first := bytes.Repeat([]byte{'a'}, 8<<20)
	p.Lock()
	p.SetOutput(append(p.Output(), first...))
	p.output.writing = true
	p.Unlock()
	// This is what Conn.write does, with an event between its first and its second round.
	buf := p.nextOutput(0)
	n, err := p.Times.write(p.wire(), buf.b[buf.sent:])
	if !errors.Is(err, errNotReady) {
		t.Fatalf("wrote %d bytes: %v", n, err)
	}
	buf.sent += n
	p.written(buf, n, false)
	got := make([]byte, len(first)+1)
	if _, err := io.ReadFull(far, got[:n]); err != nil {
		t.Fatal(err)
	}
	p.Lock()
	p.SetOutput(append(p.Output(), 'b')) // the next packet
	p.Unlock()
	p.ready(false, true, false)
	if buf = p.nextOutput(1); buf != nil {
		time.Sleep(10 * time.Millisecond) // the scheduler may do that at any time
		n, _ := p.Times.write(p.wire(), buf.b[buf.sent:])
		buf.sent += n
		p.written(buf, n, false)
		p.write()
	}
	if _, err := io.ReadFull(far, got[n:]); err != nil {
		t.Fatal(err)
	}
	if at := bytes.IndexByte(got, 'b'); at != len(first) {
		t.Errorf("the second packet is at byte %d of the first, which has %d", at, len(first))
	}
}
