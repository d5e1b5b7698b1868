package cluster

import (
	"errors"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// What is beyond the bound is refused at once, and all is served again when the
// shard is.
func TestOpenIsRefusedWhileTooManyAreUnderWay(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.settled()
		n := c.node("n1")
		const beyond = 200
		total := n.Process().Backlog()[1].OpensBound + beyond
		done := make(chan error, total)
		for i := range total { // no time passes, so the shard answers none meanwhile
			x := &client{t: t, n: n, in: newInbox()}
			n.Open(session.OpenRequest{Client: fmt.Sprint("c", i), CleanStart: true, Window: 8}, x, func(l session.Link, _ session.Opened, err error) {
				x.link = l
				done <- err
			})
		}
		busy := 0
		for range total {
			if err := wait(t, "an Open is answered", done); errors.Is(err, session.ErrBusy) {
				busy++
			} else {
				c.must(err)
			}
		}
		if busy != beyond {
			t.Errorf("%d of %d were refused, want %d", busy, total, beyond)
		}
		n.open(t, "late", true, 0)
	})
}
