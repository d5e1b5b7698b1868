package delivery

import (
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Erase drops the messages that wait for the window of a transient session, if an operator has selected them.
func (t *Turn) Erase(selects func(m *shoalpb.Message, age time.Duration) bool) {
	q := t.s.queue
	if q == nil || q.isDurable || !t.env.Serving {
		return
	}
	for _, d := range q.session.Withdraw(func(d *session.Delivery) bool { return selects(d.Message, d.Age+t.env.Now) }) {
		delete(q.deadlines, d.Seq)
		t.lose(d.Message, Erased)
		t.ready.Counts.Queued--
	}
	t.Resume()
}
