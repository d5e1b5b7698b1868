package listener

import "runtime"

// turns limits how many TLS handshakes of a listener compute at the same time. One takes a millisecond or more. The
// scheduler has no priorities, so hundreds that are ready to run would delay raft's heartbeats until leaders
// change. Handshakes wait here instead, in the order of their arrival. None has a turn while it waits for its client.
type turns chan struct{}

// newTurns leaves a quarter of the processors, and at least one, to the clients that are connected.
func newTurns() turns { return make(turns, max(runtime.GOMAXPROCS(0)*3/4, 1)) }

// await returns when the handshakes that wait now have had their turn.
func (t turns) await() {
	t <- struct{}{}
	<-t
}

// turn is the place of one handshake in turns. Its zero value limits nothing.
type turn struct {
	of   turns
	held bool
}

func (t *turn) take() {
	if t.of != nil && !t.held {
		t.of <- struct{}{}
		t.held = true
	}
}

func (t *turn) release() {
	if t.held {
		t.held = false
		<-t.of
	}
}

// end releases the turn for good. After it, take and release only read, so they may run at the same time.
func (t *turn) end() {
	t.release()
	t.of = nil
}
