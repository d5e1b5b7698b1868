package flowcontrol

import "time"

// This file bounds what a shard releases to a slow member of a Shared Subscription. Other members can get only the rest.

// sharePeriods is for how many minPeriods the share window keeps a client busy beyond its window: 3 s. That covers slow
// commits, and a fast client has no bound after its first round trip.
const sharePeriods = 12

// fastShare is the largest share window. A shard takes it as no bound.
const fastShare = 256

// restartAfter is how long a member has to be idle, beyond slow commits, before its windows begin again.
const restartAfter = time.Second

// restartSurplus is the largest growth of a share window that is not worth a Restart, which costs a timer and a commit.
const restartSurplus = 8

// pace measures how quickly a client works off messages. One of QoS 2 counts at its PUBREC: a slow client finds each PUBREL
// behind the other messages of its window, so its PUBCOMPs come in a burst.
type pace struct {
	// updatedMs has the low bits of the time of the last answer, or of the packet that has ended a pause.
	updatedMs uint32
	// recent is a sum of answers that fades. At a steady pace it is one more than those of a minPeriod.
	recent float32
	// busyPeriods is how many minPeriods the client took for these answers, and fades with them. So a burst of answers after
	// a long silence is not fast.
	busyPeriods float32
	// incomplete counts the PUBRECs whose PUBCOMP has yet to come.
	incomplete uint16
	// ahead is what the share window adds to the client's window. It changes only when the shard gets an Ack anyway.
	ahead uint16
}

func (p *pace) received(now time.Duration) {
	p.incomplete++
	p.count(1, now)
}

func (p *pace) acknowledged(count int32, now time.Duration) {
	completed := min(count, int32(p.incomplete))
	p.incomplete -= uint16(completed)
	p.count(count-completed, now)
	p.ahead = uint16(min(sharePeriods*max(p.recent-1, 0)/max(p.busyPeriods, 1), fastShare))
}

func (p *pace) count(answers int32, now time.Duration) {
	periods := p.fade(now)
	p.recent, p.busyPeriods = p.recent+float32(answers), p.busyPeriods+periods
}

// fade lets the time until now pass, and returns it in minPeriods.
func (p *pace) fade(now time.Duration) (periods float32) {
	periods = float32(p.silence(now)) / float32(minPeriod)
	p.recent, p.busyPeriods, p.updatedMs = p.recent/(1+periods), p.busyPeriods/(1+periods), uint32(now.Milliseconds())
	return periods
}

// isWaiting reports whether the client is fast, and has had less work lately than fills a minPeriod.
func (p *pace) isWaiting() bool { return p.ahead == fastShare && p.busyPeriods < 1 }

// silence returns for how long a client that owes answers has sent none.
func (p *pace) silence(now time.Duration) time.Duration {
	return time.Duration(uint32(now.Milliseconds())-p.updatedMs) * time.Millisecond
}

// WaitedForPubrel says that the client owes an answer again, after it has only waited for a commit. That time is not its own.
func (w *Window) WaitedForPubrel(now time.Duration) {
	w.round.start = min(w.round.start+w.pace.silence(now), now)
	w.pace.updatedMs = uint32(now.Milliseconds())
}

// RestartDelay returns how long a member has to be idle for a Restart. ok is false if that would change little.
func (w *Window) RestartDelay() (delay time.Duration, ok bool) {
	return restartAfter + aheadCommits*w.commitTime(), w.size+int32(w.pace.ahead) > w.restartSize()+restartSurplus
}

// Restart forgets how fast an idle member was, as TCP does (RFC 5681 §4.1): its next messages may take much longer.
// If they do not, the window has its former size again after one round.
func (w *Window) Restart() {
	w.formerSize, w.minSize = w.Size(), w.restartSize()
	w.size, w.pace, w.probedSize, w.reportedShare = w.minSize, pace{}, 0, 0
}

// restartSize has room for the batches that the client has waited for.
func (w *Window) restartSize() int32 { return min(w.minSize, int32(w.baseSize)) }

// Share returns the share window: how many entries may be unfinished when the session's shard releases one of a Shared
// Subscription. It is the client's window, what the client takes in sharePeriods, and one more. That one shows whether the client
// needs a larger window.
func (w *Window) Share() uint16 { return uint16(min(w.size+int32(w.pace.ahead)+1, fastShare)) }

// ShareChanged returns Share if the shard should learn it, else 0: once in each period with acknowledgements, and when it has
// grown much or the client's window needs it.
func (w *Window) ShareChanged() uint16 {
	share, reported := w.Share(), w.reportedShare
	if share == reported || int32(reported) > w.size && 2*share < 3*reported && share < fastShare {
		return 0
	}
	w.reportedShare = share
	return share
}
