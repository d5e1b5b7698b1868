//go:build !portable

package transport

import (
	"testing"
	"time"
)

// The kernel knows that a slow client moves, long before it wakes the writer, and while the client is not read.
func TestLastMoved(t *testing.T) {
	p := &peer{}
	far := openPair(t, p, overSocket)
	p.Lock()
	p.Pause(pauseTest)
	p.SetOutput(append(p.Output(), make([]byte, 64<<20)...))
	p.Unlock()
	moved := func() (arrival, delivery int64) {
		p.Lock()
		defer p.Unlock()
		return p.LastMoved()
	}
	const old = int64(100 * time.Millisecond) // the kernel counts in ticks of up to 10 ms
	isOld := func() bool {
		arrival, delivery := moved()
		return p.Stuck.Load() != 0 && now()-max(arrival, delivery, p.Stuck.Load()) > old
	}
	await(t, "nothing moves", isOld)
	since := now() - old/2
	far.Write([]byte{0})
	await(t, "an unread byte has arrived", func() bool { arrival, _ := moved(); return arrival > since })
	await(t, "nothing moves again", isOld)
	since, b := now()-old/2, make([]byte, 4<<10)
	await(t, "the client has taken something", func() bool {
		far.Read(b)
		_, delivery := moved()
		return delivery > since
	})
}
