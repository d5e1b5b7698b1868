package delivery

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/packet"
)

// This file decides how many messages may be in flight to a client.

func (c *Client) firstWindow() flowcontrol.Window {
	window := flowcontrol.NewWindow(c.InitialWindow, c.MaxWindow)
	if c.WindowBeginsSmall {
		window.BeginSmall()
	}
	return window
}

// FirstShareWindow returns the share window of a new connection. Ready.ShareWindow has the later ones.
func (c *Client) FirstShareWindow() uint16 {
	window := c.firstWindow()
	return window.Share()
}

// adaptWindow adapts the window after the client has acknowledged messages. inFlight is how many
// were in flight before.
func (t *Turn) adaptWindow(inFlight int) {
	q := t.s.queue
	q.lastProgress = t.env.Now
	q.window.Acknowledged(inFlight-q.session.InFlight(), inFlight, t.env.Now)
	if q.session.Queued() == 0 {
		q.window.CaughtUp()
	} else if q.delayed != nil && t.env.Now < q.delayed.catchUpUntil {
		q.letCatchUp(t.env.Now)
	}
}

// Published says that the client has sent messages of QoS 1 or 2. unanswered is how many wait for their acknowledgement.
func (s *Sender) Published(count, unanswered int) {
	if q := s.queue; q != nil && q.session.InFlight() > 0 {
		q.window.Published(count, unanswered)
	}
}

// widenWindow doubles a full window if the client has asked for a larger one: it may wait for a
// whole batch before it acknowledges any. Other clients get that only after a silence.
func (t *Turn) widenWindow() bool {
	q := t.s.queue
	switch {
	case !t.mayWiden():
		return false
	case !t.env.Client.WindowRequested:
		t.checkWindowAfter(flowcontrol.ProbeInterval)
		return false
	}
	q.window.Double()
	t.applyWindow()
	return true
}

// mayWiden reports whether the window is full and may grow without acknowledgements. Beyond the initial
// window it does so only in MQTT 5, where every client has a Receive Maximum, and not for a member of a
// Shared Subscription, because others could take its messages.
func (t *Turn) mayWiden() bool {
	q, c := t.s.queue, &t.env.Client
	size := q.window.Size()
	if q.session.Queued() == 0 || q.session.InFlight() < int(size) || size == c.MaxWindow {
		return false
	}
	return size < c.InitialWindow || t.env.Version == packet.V5 && !q.session.NextShared() && t.hasMemoryForWindow()
}

// checkWindowAfter asks for checkWindow, unless that is due anyway. It never waits longer than a probe may.
func (t *Turn) checkWindowAfter(d time.Duration) {
	if q := t.s.queue; q.checkAt == 0 {
		q.checkAt = t.wakeAfter(min(d, flowcontrol.ProbeInterval))
	}
}

// checkWindow tries a larger window if the client seems to wait for more messages, and a smaller one if it is an idle member.
func (t *Turn) checkWindow() {
	q := t.s.queue
	if q.checkAt = 0; t.mayWiden() && q.session.Owed() == q.session.InFlight() {
		q.window.Probe(t.env.Now, q.session.NextShared())
		t.applyWindow()
	}
	t.Resume()
	t.restartIdleWindow()
}

// restartIdleWindow restarts the window of a member once it has been idle for long enough. That cannot wait for the next
// message, because by then the shard has released a whole share window.
func (t *Turn) restartIdleWindow() {
	q := t.s.queue
	if !q.isMember || q.session.InFlight()+q.session.Queued() > 0 {
		return
	}
	delay, ok := q.window.RestartDelay()
	if !ok {
		return
	}
	if left := q.lastAck + delay - t.env.Now; left > 0 {
		t.checkWindowAfter(left)
		return
	}
	q.window.Restart()
	t.applyWindow()
}

// applyWindow gives the session the present window, or the initial one if its messages would take
// too much memory.
func (t *Turn) applyWindow() {
	q := t.s.queue
	if t.hasMemoryForWindow() {
		q.session.SetWindow(q.window.SizeWith(q.session.InFlight() - q.session.Owed()))
	} else {
		q.session.SetWindow(q.window.Least())
	}
}

// hasMemoryForWindow reports whether there is memory for more messages in flight than the initial
// window allows.
func (t *Turn) hasMemoryForWindow() bool {
	s := t.s.queue.session
	return t.env.Burst.HasMemory && s.Bytes()-s.QueuedBytes()-s.Queued()*messageOverheadBytes < t.env.Burst.Bytes
}
