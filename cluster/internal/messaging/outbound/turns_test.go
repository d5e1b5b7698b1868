package outbound

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// link is a connection whose publishes are numbered from 0.
type link struct {
	queue  CommandQueue
	queued int
	// taken is the number of the next publish that a batch may take. failed: one has failed, so no
	// later one may be sent.
	taken  int
	failed bool
}

// TestTurns does random things to the commands for one group. Every command is sent or fails, once. The publishes of a
// link keep their order, and none is sent after one that has failed: the client sends them again, in order. A batch
// takes one publish of each link before it takes a second one, so that no link waits for another one's queue.
// When nothing waits any more, also after timeouts, the process can pause, so that sessions can move to new
// shards.
func TestTurns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &idleSource().backlog
		links := make([]*link, rapid.IntRange(1, 4).Draw(t, "links"))
		for i := range links {
			links[i] = &link{}
		}
		over := map[string]bool{} // commands that were sent or have failed
		end := func(name string) {
			if over[name] {
				t.Fatalf("%s is sent or fails twice", name)
			}
			over[name] = true
		}
		open, controls := 0, 0
		command := func(name string, size int) *Command {
			open++
			data := make([]byte, max(size, len(name)))
			copy(data, name)
			return &Command{Data: data, Owned: true, Encode: func() []byte { return []byte(name) }, Done: func(_ uint64, _ *shoalpb.Answer, err error) {
				if !errors.Is(err, session.ErrUnavailable) {
					t.Fatalf("%s: %v", name, err)
				}
				end(name)
			}}
		}
		var waiting []*Command // control commands
		t.Repeat(map[string]func(*rapid.T){
			"publish": func(t *rapid.T) {
				i := rapid.IntRange(0, len(links)-1).Draw(t, "link")
				if l := links[i]; !l.failed {
					b.enqueue(&l.queue, command(fmt.Sprint(i, " ", l.queued), rapid.SampledFrom([]int{0, batchBytes / 3, 2 * batchBytes}).Draw(t, "size")))
					l.queued++
				}
			},
			"control": func(*rapid.T) {
				waiting = append(waiting, command(fmt.Sprint("control ", controls), 0))
				b.enqueueControl(waiting[len(waiting)-1])
				controls++
			},
			"cancel": func(t *rapid.T) {
				if len(waiting) > 0 {
					i := rapid.IntRange(0, len(waiting)-1).Draw(t, "command")
					if !b.cancel(waiting[i]) {
						t.Fatal("a waiting command cannot be cancelled")
					}
					waiting = slices.Delete(waiting, i, i+1)
				}
			},
			"take": func(t *rapid.T) {
				list, size, perLink := b.take(), 0, make([]int, len(links))
				for _, c := range list {
					size += len(c.Data)
					name := string(c.Encode())
					end(name)
					if len(waiting) > 0 { // they go first
						if c != waiting[0] {
							t.Fatalf("%s is taken before a control command", name)
						}
						waiting = waiting[1:]
						continue
					}
					var i, n int
					if _, err := fmt.Sscan(name, &i, &n); err != nil {
						t.Fatal(err)
					}
					if links[i].failed || links[i].taken != n {
						t.Fatalf("publish %d of link %d is taken, and %d is next", n, i, links[i].taken)
					}
					links[i].taken++
					perLink[i]++
				}
				if len(list) > batchCommands || size > batchBytes && len(list) > 1 {
					t.Fatalf("%d commands with %d bytes are taken at once", len(list), size)
				}
				for i, l := range links {
					if !l.failed && l.taken < l.queued && perLink[i]+1 < slices.Max(perLink) {
						t.Fatalf("link %d has publishes, and the links get %v turns", i, perLink)
					}
				}
				b.countAnswered(len(list))
			},
			"time out": func(t *rapid.T) {
				if rapid.IntRange(0, 3).Draw(t, "rarely") > 0 {
					return
				}
				for _, c := range b.takeExpired(time.Now().Add(time.Hour)) {
					c.finish(nil, session.ErrUnavailable)
				}
				waiting = nil
				for _, l := range links {
					l.failed = l.failed || l.taken < l.queued
				}
			},
			"": func(t *rapid.T) {
				n := b.size()
				if n != open-len(over) || b.isSettled() != (n == 0) {
					t.Fatalf("%d commands wait, counted are %d", open-len(over), n)
				}
				if n == 0 && !b.hasPaused() {
					t.Fatal("nothing waits, and the process cannot pause")
				}
			},
		})
	})
}
