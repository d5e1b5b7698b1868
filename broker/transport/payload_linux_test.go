//go:build !portable

package transport

import (
	"bytes"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/internal/payloads"
)

// openNarrow opens p on a connection that takes only about 8 KiB until the client reads. It returns the client's end.
func openNarrow(t *testing.T, p *peer, over wireKind) net.Conn {
	near, far := narrowPair(t)
	client := far
	switch over {
	case overStream:
		near = struct{ net.Conn }{near}
	case overTLS:
		near, client = shakeHands(t, near, far)
	}
	openOn(t, startHub(t), p, p, near, far)
	return client
}

// TestPayloadsAreNotCopied: payloads keep their place among other output, and are held by reference until they are
// written or the connection ends.
func TestPayloadsAreNotCopied(t *testing.T) {
	image := make([]byte, 256<<10)
	for i := range image {
		image[i] = byte(i % 251)
	}
	for _, over := range []wireKind{overSocket, overStream, overTLS} {
		t.Run(string(over), func(t *testing.T) {
			var counted atomic.Int64
			table, p := payloads.NewTable(&counted), &peer{}
			client := openNarrow(t, p, over)
			var want []byte
			p.Lock()
			for _, before := range [][]byte{nil, []byte("header"), make([]byte, bufferFullBytes), nil} {
				for range 2 { // the second time, a buffer may be full
					p.SetOutput(append(p.Output(), before...))
					want = append(want, before...)
				}
				p.AppendPayload(table, image)
				want = append(want, image...)
			}
			if p.Pending() != len(want) {
				t.Errorf("%d of %d bytes are pending", p.Pending(), len(want))
			}
			p.Unlock()
			await(t, "the client is stuck", p.locked(func() bool { return p.PayloadPortion() == len(image) }))
			if !p.locked(func() bool { return p.heldOutput() < 2*bufferFullBytes+2*maxStreamWrite })() || int(counted.Load()) != len(image) {
				t.Errorf("the payload does not count once: the table has %d bytes", counted.Load())
			}
			got := make([]byte, len(want))
			if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("the output has changed: %v", err)
			}
			await(t, "nothing is left", p.locked(func() bool { return p.output.next == nil && p.Pending() == 0 && counted.Load() == 0 }))

			p.Lock()
			p.AppendPayload(table, image)
			p.Close()
			p.AppendPayload(table, image)
			p.Unlock()
			if counted.Load() != 0 {
				t.Errorf("a closed connection holds %d bytes", counted.Load())
			}
		})
	}
}
