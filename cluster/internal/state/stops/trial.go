package stops

import "time"

// An application may read on one connection, publish its results on another, and acknowledge a message only when the result is
// acknowledged. If the results fill its own queue, it waits for ever at that queue's stop. No name tells its second connection
// from the sensors that wait there too, so each connection tries it out: the reader waits for this one if it stands still
// while the connection waits, and moves when the connection's messages have passed.

const (
	// firstPause is how long a reader must stand still before the first message passes. It is longer than a round of a
	// connection that has succeeded, so the others no longer try.
	firstPause = 3 * time.Second
	// shortestPause and longestPause bound that time after a success.
	shortestPause = 250 * time.Millisecond
	longestPause  = 1750 * time.Millisecond
	// answerTime is how long a far reader may take to acknowledge, with the commit and the leader's notice.
	answerTime = 750 * time.Millisecond
)

// Progress has shoalpb.ReaderProgress.Finished by client.
type Progress map[string]uint64

// Trial decides how many messages of one connection pass the stops of queues that are read. The zero value is ready.
type Trial struct {
	step trialStep
	// readers are those that have stood still in this round.
	readers Progress
	// earned is how many messages the next round lets pass, if the last one has succeeded. granted is that of this round.
	earned, granted, left int
	// failures counts the rounds in a row that have moved no reader.
	failures int
}

type trialStep uint8

const (
	idle     trialStep = iota
	settling           // earlier acknowledgements may still arrive
	settled
	watching
	passing
	judging
)

// Pass reports whether a message may pass the stops of readers. If look is not 0, call Look after that time.
//
// random is in [0, 1). Connections that always passed at the same moment could not be told apart.
func (t *Trial) Pass(readers Progress, random float64) (passes bool, look time.Duration) {
	switch t.step {
	case passing:
		if t.left--; t.left == 0 {
			t.step, look = judging, answerTime
		}
		return true, look
	case idle, settled:
		if t.readers = readers; len(t.readers) == 0 {
			t.step = idle
			return false, 0
		}
		if t.step == idle && t.earned == 0 {
			t.step = settling
			return false, answerTime
		}
		t.step = watching
		if t.earned > 0 {
			return false, shortestPause + time.Duration(random*float64(longestPause-shortestPause))
		}
		return false, time.Duration((1 + random) * float64(firstPause<<min(t.failures, 16)))
	}
	return false, 0
}

// Look ends a wait that Pass has asked for. finished returns false for a reader whose queue has room again.
func (t *Trial) Look(finished func(client string) (uint64, bool)) {
	moved := 0
	for client, before := range t.readers {
		now, isFull := finished(client)
		if isFull && now == before {
			continue
		}
		delete(t.readers, client)
		if !isFull {
			now = before + uint64(t.granted)
		}
		moved = max(moved, int(min(now-before, uint64(t.granted))))
	}
	switch {
	case t.step == settling:
		t.step = settled
	case t.step == watching && len(t.readers) > 0:
		t.step, t.granted = passing, max(t.earned, 1)
		t.left = t.granted
	case t.step == watching: // they get on without this connection
		t.step, t.earned = idle, 0
	case moved > 0: // a reader that is only slow gives a sensor no more than twice what it takes
		t.step, t.earned, t.failures = idle, 2*moved, 0
	default:
		t.step, t.earned, t.failures = idle, 0, t.failures+1
	}
}
