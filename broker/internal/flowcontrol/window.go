package flowcontrol

import (
	"math"
	"time"
)

// maxWindow is the number of Packet Identifiers.
const maxWindow = math.MaxUint16

// minPeriod is how long a full window should keep a client busy that is near. It covers several usual commits of a
// shard, yet is a short delay if a member of a Shared Subscription gets stuck.
const minPeriod = 250 * time.Millisecond

// aheadCommits is for how many slow commits a shard's window should keep a client busy. An answer of the client waits for one
// commit before its own. The third leaves room to catch up.
const aheadCommits = 3

// minAhead is the largest window that makes no difference to a shard, which always sends twice as many.
const minAhead = 32

// fastAcks is how many messages a fast client acknowledges in a minPeriod: 40,000 a second.
const fastAcks = 10_000

// smallWindow is the first window of a client that names no Receive Maximum. Many libraries read nothing, not even
// PINGRESP, until their application has handled all messages before it. They work with Mosquitto, which sends 20.
const smallWindow = 20

// ProbeInterval is how long a client may be silent with a full window before it gets a larger one. A client that has
// acknowledged one message at a time is more likely busy than waiting, and has busyProbeInterval. One that replies to
// its messages has replyingProbeInterval: its library may write nothing until it has handled the whole window.
const (
	ProbeInterval         = 500 * time.Millisecond
	busyProbeInterval     = 5 * time.Second
	replyingProbeInterval = 30 * time.Second
)

// Window is the number of messages that may be in flight to a client. It follows what the client
// acknowledges in a period. Not safe for concurrent use.
type Window struct {
	size, minSize, maxSize int32
	// baseSize is the size that the shard always allows, and reportedSize the one that Changed has returned last.
	baseSize, reportedSize uint16
	// reportedShare is what ShareChanged has returned last, 0 if it has to repeat that.
	reportedShare uint16
	// commitMs is 0 unless the session's shard is slow.
	commitMs uint16
	// probedSize is the size before the last Probe, until it is known whether that has helped.
	probedSize uint16
	// formerSize is the size before a Restart, until the next round has ended.
	formerSize uint16
	// ahead is about how many answers the client has sent during the last aheadCommits.
	ahead float32
	pace  pace
	// Borrowed is how many messages the queue had beyond its limits when its loan ended. Only the owner uses it.
	Borrowed uint16
	// acks counts the acknowledgements since periodStart, previousAcks those in a minPeriod before.
	acks, previousAcks int32
	periodStart        time.Duration
	// lastChange is the time of the last acknowledgement or Probe.
	lastChange time.Duration
	round      round
	replies    replies
}

// NewWindow returns a window that begins with least, and stays between least and most.
func NewWindow(least, most uint16) Window {
	w := Window{size: int32(least), minSize: int32(least), maxSize: int32(max(least, most)), baseSize: least, reportedSize: least}
	w.reportedShare = w.Share()
	return w
}

// BeginSmall makes a new window smaller, for a client that has not said how much it takes.
func (w *Window) BeginSmall() {
	w.minSize = min(w.minSize, smallWindow)
	w.size = w.minSize
	w.reportedShare = w.Share()
}

// Size returns the present size.
func (w *Window) Size() uint16 { return uint16(w.size) }

// SetCommitTime says how long a commit of the session's shard takes, 0 if that is too short to matter.
func (w *Window) SetCommitTime(d time.Duration) {
	w.commitMs = uint16(min(d.Milliseconds(), math.MaxUint16))
}

func (w *Window) commitTime() time.Duration { return time.Duration(w.commitMs) * time.Millisecond }

// SizeWith returns how many messages may be in flight, while releasing of them wait for the commit of their PUBREC.
//
// Beyond the least size, a message of QoS 2 makes room at its PUBREC. Otherwise a busy client would find all PUBRELs behind
// the whole window, and then be idle for a round trip. A message that waits for a slow commit keeps the client no busier.
func (w *Window) SizeWith(releasing int) uint16 {
	more := min(int32(w.pace.incomplete), w.size-w.minSize)
	if w.commitMs > 0 {
		more = max(more, int32(releasing))
	}
	return uint16(min(w.size+more, w.maxSize))
}

// Least returns the size for times when memory is short.
func (w *Window) Least() uint16 { return min(w.Size(), w.baseSize) }

// Acknowledged counts messages that the client has finished. inFlight is how many it had before.
func (w *Window) Acknowledged(count, inFlight int, now time.Duration) {
	w.replies.acknowledged(int32(count), w.size)
	w.pace.acknowledged(int32(count), now)
	if period, passed := w.period(), now-w.periodStart; passed >= period || w.acks == 0 {
		if w.lastChange < w.periodStart+period { // there was no Probe since
			w.probedSize = 0
		}
		perPeriod := time.Duration(w.acks) * period / max(passed, period)
		w.size = max(min(w.size, w.minSize+int32(perPeriod)), w.size/2, w.minSize) // slowly, because a client may pause between batches
		w.previousAcks, w.acks, w.periodStart, w.reportedShare = int32(perPeriod*minPeriod/period), 0, now, 0
	}
	w.countAhead(count, now-w.lastChange)
	w.acks, w.lastChange = w.acks+int32(count), now
	if probed := int32(w.probedSize); probed > 0 && w.acks > probed { // a batch that the former window could not hold
		w.minSize, w.probedSize = min(max(w.minSize, 2*probed), w.maxSize), 0
		w.size = max(w.size, w.minSize)
	}
	w.size = min(max(w.size, w.minSize+w.countRound(count, inFlight, now)), w.maxSize)
	w.size = max(w.replies.limit(w.size, w.previousAcks, w.round.roundTrip()), w.minSize)
}

// Received counts a PUBREC. In a durable session it needs a commit of its own.
func (w *Window) Received(now time.Duration) {
	w.Owes(now)
	w.round.hasPubrec = true
	w.round.measure(1, now)
	w.countAhead(1, 0)
	w.pace.received(now)
}

// countAhead adds to a sum that fades, because acknowledgements come in bursts, one for each commit.
func (w *Window) countAhead(count int, sinceLast time.Duration) {
	if span := aheadCommits * w.commitTime(); span > 0 {
		w.ahead = w.ahead*float32(span)/float32(span+sinceLast) + float32(count)
	} else {
		w.ahead = 0
	}
}

// IsFast reports whether the client acknowledges so many messages that it does not count as slow, even while it is
// busy.
func (w *Window) IsFast(now time.Duration) bool {
	return max(int32(time.Duration(w.acks)*minPeriod/w.period()), w.previousAcks) >= fastAcks && now-w.periodStart < 2*w.period()
}

// Double makes a full window larger, for a client that has asked for that and may wait for more before it
// acknowledges. It returns false if the window has its largest size.
func (w *Window) Double() bool {
	before := w.size
	w.size = min(2*w.size, w.maxSize)
	return w.size > before
}

// Probe doubles a full window if the client has been silent for long enough. If the client then acknowledges more at
// once than it had before, the window keeps that size. isShared says that other members could take the next message: then
// each further probe waits twice as long.
func (w *Window) Probe(now time.Duration, isShared bool) {
	silence := ProbeInterval
	switch {
	case w.replies.isReplying(w.size):
		silence = replyingProbeInterval
	case w.answersSingly():
		silence = busyProbeInterval
	case isShared && w.probedSize > 0:
		silence *= time.Duration(w.size / w.minSize)
	}
	if min(now-w.lastChange, w.pace.silence(now)) < silence {
		return
	}
	w.probedSize, w.lastChange = w.Size(), now
	if w.Double(); w.probedSize < w.baseSize {
		w.size = int32(w.Least())
	}
}

// Changed returns the window of the session's shard if the shard should learn it, else 0. While commits are slow it may
// exceed the largest size: the surplus waits on the node. A shard sends twice the window that it knows, so small changes do
// not matter.
func (w *Window) Changed() uint16 {
	size, reported := max(w.size, int32(w.baseSize)), int32(w.reportedSize)
	if ahead := w.ahead; ahead > minAhead {
		if w.pace.isWaiting() { // a member begins with few messages, and each step of growth takes three commits
			ahead *= 2
		}
		size = max(size, int32(min(ahead, math.MaxUint16)))
	}
	hasRecovered := w.ahead == 0 && reported > w.maxSize
	if 2*size < 3*reported && 4*size > reported && !hasRecovered {
		return 0
	}
	w.reportedSize = uint16(size)
	return w.reportedSize
}
