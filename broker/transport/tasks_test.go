package transport

import (
	"io"
	"runtime"
	"sync/atomic"
	"testing"
)

// TestLater: however many are due at once, all are done and their output is written, but they leave half of the
// processors to others. The connection is freed after the last one: see openAt.
func TestLater(t *testing.T) {
	eachWire(t, func(t *testing.T, over wireKind) {
		const burst = 5000
		p := &peer{}
		far := openPair(t, p, over)
		var running, tooMany atomic.Int32
		do := func() {
			if n := running.Add(1); int(n) > max(runtime.GOMAXPROCS(0)/2, 1) {
				tooMany.Store(n)
			}
			runtime.Gosched() // so that they would meet
			p.Lock()
			p.SetOutput(append(p.Output(), 'x'))
			p.Unlock()
			running.Add(-1)
		}
		for _, n := range []int{burst, 1, burst} {
			p.Lock()
			for range n {
				p.Hold()
				p.hub.Later(&p.Conn, do)
			}
			p.Unlock()
			if _, err := io.ReadFull(far, make([]byte, n)); err != nil {
				t.Fatal(err)
			}
			await(t, "the runners end", func() bool {
				p.hub.tasks.mu.Lock()
				defer p.hub.tasks.mu.Unlock()
				return p.hub.tasks.runners == 0
			})
		}
		if n := tooMany.Load(); n > 0 {
			t.Errorf("%d tasks at the same time on %d processors", n, runtime.GOMAXPROCS(0))
		}
	})
}
