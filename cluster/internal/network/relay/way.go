package relay

import "time"

// probeResult is the outcome of a direct probe during one round.
type probeResult int

const (
	noAnswer     probeResult = iota // it has failed, or is still under way
	lateAnswer                      // it took longer than fastProbeInterval
	promptAnswer                    // it took less
	narrowAnswer                    // it was answered, but the link loses large packets
)

// way decides how one other node is reached. It is pure: times are arguments, all on one clock.
type way struct {
	// via is the neighbour that relays, "" if connections are direct. While no way works, the last one stays.
	via string
	// cut is set if the link is relayed, and has failed for long enough to tell operators.
	cut bool
	// direct is set if the node answered directly in the last round, over a link that is not narrow. lost is set if it has not
	// answered at all for lostAfter.
	direct, lost bool
	// narrow is set if the last direct answer came over a narrow link, and the node is not lost.
	narrow bool
	// found is the neighbour through which the node has answered in the last round, "" for none.
	found string
	// misses counts the last rounds in which the node answered through others only.
	misses int

	lastAnswer time.Duration // the last answer on any way
	freshUntil time.Duration // until when the link counts as having worked lately
	lastMiss   time.Duration // the last round without a prompt direct answer
	switchedAt time.Duration // the last change between direct and relayed
	holdDown   time.Duration // how long the direct link must work before it is used again (see minHoldDown); 0 if never relayed
}

func newWay(now time.Duration) way { return way{lastAnswer: now} }

// update takes the result of a round. via is a neighbour through which the node has answered, "" if
// there is none, or if none was asked because the link is direct and works.
func (w *way) update(now time.Duration, a probeResult, via string) {
	answered := a != noAnswer
	w.direct, w.found = answered && a != narrowAnswer, via
	if answered {
		w.freshUntil, w.narrow = now+freshTime, a == narrowAnswer
	}
	if answered || via != "" {
		w.lastAnswer = now
	}
	if a != promptAnswer {
		w.lastMiss = now
	}
	w.lost = now-w.lastAnswer >= lostAfter
	w.narrow = w.narrow && !w.lost
	if w.via == "" {
		w.updateDirect(now, via)
		return
	}
	switch {
	case answered && via == "", w.direct && now-w.lastMiss >= w.holdDown:
		w.via, w.cut, w.switchedAt = "", false, now
	case via != "":
		w.via = via
		w.cut = w.cut || a != promptAnswer && now-w.switchedAt >= reportCutAfter
	}
}

// updateDirect is the part of update for a node that is reached directly.
func (w *way) updateDirect(now time.Duration, via string) {
	if w.direct || via == "" {
		w.misses = 0
		return
	}
	needed := slowMissLimit
	if now < w.freshUntil {
		needed = fastMissLimit
	}
	if w.misses++; w.misses < needed {
		return
	}
	if now-w.switchedAt >= maxHoldDown {
		w.holdDown = 0
	}
	w.via, w.misses, w.switchedAt, w.holdDown = via, 0, now, min(max(2*w.holdDown, minHoldDown), maxHoldDown)
}

// nextHop returns where to send a probe for node, the destination of this way; "" if no way has
// worked in the last round. It does not wait until a way is chosen, so the nodes along a long way
// all choose at about the same time.
func (w *way) nextHop(node string) string {
	if w.direct && w.via == "" {
		return node
	}
	return w.found
}

// isBlocked reports whether the node answers, but large packets reach it on no way.
func (w *way) isBlocked() bool { return w.narrow && w.found == "" }

// isSettled reports whether nothing is about to change: the link works, or the node has been away for a while.
func (w *way) isSettled(now time.Duration) bool {
	return w.via == "" && w.direct || w.lost && now >= w.freshUntil
}

// complaint records that a node reports that it cannot reach this one.
type complaint struct {
	// first and last are the times of the first and the last answer in an unbroken series that report
	// it; 0 if the latest answer did not.
	first, last time.Duration
}

// record adds an answer of the node.
func (c *complaint) record(now time.Duration, unreachable bool) {
	switch {
	case !unreachable:
		*c = complaint{}
	case c.first == 0 || now-c.last > complaintDelay:
		*c = complaint{now, now}
	default:
		c.last = now
	}
}

// isConfirmed reports whether the node has said so for complaintDelay, and still does.
func (c *complaint) isConfirmed(now time.Duration) bool {
	return c.last-c.first >= complaintDelay && now-c.last <= complaintDelay
}
