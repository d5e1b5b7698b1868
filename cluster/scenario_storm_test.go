package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
)

// What is beyond the bound is refused at once, and all is served again when the
// shard is.
func TestOpenIsRefusedWhileTooManyAreUnderWay(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newScenario(t, 3, 1)
	defer c.healDisks()
	n := c.node("n1")
	eventually(t, "what is beyond the bound is refused", func() error { // a busy machine may ask for too few in time
		for _, name := range c.names {
			c.disk(name).hang()
		}
		const beyond = 200
		var busy, served, other atomic.Int64
		total := n.Process().Backlog()[1].OpensBound + beyond
		done := make(chan struct{}, total)
		for i := range total {
			x := &client{t: t, n: n, in: newInbox(), superseded: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
			n.Open(session.OpenRequest{Client: c.clientIn(1, "c") + string(rune('a'+i%26)) + time.Duration(i).String(), CleanStart: true, Window: 8}, x,
				func(l session.Link, _ session.Opened, err error) {
					switch {
					case err == nil:
						served.Add(1)
						x.link = l
					case errors.Is(err, session.ErrBusy):
						busy.Add(1)
					default:
						other.Add(1)
					}
					done <- struct{}{}
				})
		}
		c.healDisks()
		for range total {
			wait(t, "an Open is answered", done)
		}
		if busy.Load() < beyond {
			return fmt.Errorf("%d refused, %d served, %d failed", busy.Load(), served.Load(), other.Load())
		}
		return nil
	})
	eventually(t, "it is served again", func() error {
		got := make(chan error, 1)
		x := &client{t: t, n: n, in: newInbox(), superseded: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
		n.Open(session.OpenRequest{Client: "late", CleanStart: true, Window: 8}, x, func(l session.Link, _ session.Opened, err error) {
			if err == nil {
				go l.Close(session.CloseRequest{})
			}
			got <- err
		})
		err := wait(t, "an answer", got)
		task.Pause(context.Background(), time.Millisecond)
		return err
	})
}
