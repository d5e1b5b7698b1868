package relay

import "time"

// answer is what became of a direct probe during one round.
type answer int

const (
	noAnswer     answer = iota // it has failed, or is still under way
	lateAnswer                 // it took longer than quickPace
	promptAnswer               // it took less
)

// way decides how one other node is reached. It is pure: times are arguments, all on one clock.
type way struct {
	// via is the neighbour that relays, "" if connections are direct. While no way works, the last one stays.
	via string
	// cut: the link is relayed, and has failed for long enough to tell operators.
	cut bool
	// direct and lost describe the last round: the node has answered directly; it has answered
	// on no way, and not for lostAfter.
	direct, lost bool
	// found is the neighbour through which the node has answered in the last round, "" for none.
	found string
	// doubts counts the last rounds in which the node answered through others only.
	doubts int

	heard    time.Duration // the last answer on any way
	fresh    time.Duration // until when the link counts as having worked lately
	shaky    time.Duration // the last round without a prompt direct answer
	switched time.Duration // the last change between direct and relayed
	hold     time.Duration // see leastHold; 0 if the link was never relayed
}

func newWay(now time.Duration) way { return way{heard: now} }

// update takes the result of a round. via is a neighbour through which the node has answered, "" if
// there is none, or if none was asked because the link is direct and works.
func (w *way) update(now time.Duration, a answer, via string) {
	w.direct, w.found = a != noAnswer, via
	if w.direct {
		w.fresh = now + freshTime
	}
	if w.direct || via != "" {
		w.heard = now
	}
	if a != promptAnswer {
		w.shaky = now
	}
	w.lost = now-w.heard >= lostAfter
	if w.via == "" {
		w.doubt(now, via)
		return
	}
	switch {
	case w.direct && (via == "" || now-w.shaky >= w.hold):
		w.via, w.cut, w.switched = "", false, now
	case via != "":
		w.via = via
		w.cut = w.cut || a != promptAnswer && now-w.switched >= nameAfter
	}
}

// doubt is update for a direct way.
func (w *way) doubt(now time.Duration, via string) {
	if w.direct || via == "" {
		w.doubts = 0
		return
	}
	needed := slowDoubts
	if now < w.fresh {
		needed = quickDoubts
	}
	if w.doubts++; w.doubts < needed {
		return
	}
	if now-w.switched >= mostHold {
		w.hold = 0
	}
	w.via, w.doubts, w.switched, w.hold = via, 0, now, min(max(2*w.hold, leastHold), mostHold)
}

// next returns the node that gets probes for this one, whose name is node; "" if no way has worked in the last
// round. It does not wait until a way is chosen, so the nodes along a long way all choose at about the same time.
func (w *way) next(node string) string {
	if w.direct && w.via == "" {
		return node
	}
	return w.found
}

// isSettled reports whether nothing is about to change: the link works, or the node has been away for a while.
func (w *way) isSettled(now time.Duration) bool {
	return w.via == "" && w.direct || w.lost && now >= w.fresh
}

// complaint is a node's word that it cannot reach this one.
type complaint struct {
	// first and last are when its answers have said so, without one in between that has not; 0 if the
	// latest has not.
	first, last time.Duration
}

// hear takes an answer of the node.
func (c *complaint) hear(now time.Duration, unreachable bool) {
	switch {
	case !unreachable:
		*c = complaint{}
	case c.first == 0 || now-c.last > unheardAfter:
		*c = complaint{now, now}
	default:
		c.last = now
	}
}

// holds reports whether the node has said so for unheardAfter, and still does.
func (c *complaint) holds(now time.Duration) bool {
	return c.last-c.first >= unheardAfter && now-c.last <= unheardAfter
}
