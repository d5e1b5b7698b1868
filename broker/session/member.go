package session

// MemberLoad is the load of a connected member of a Shared Subscription.
type MemberLoad struct {
	// Unfinished counts the messages in flight and those that wait, Waiting only the latter.
	Unfinished, Waiting int
	Window              int
	// Sent is the Seq of the last message that was sent, Last that of the newest one.
	Sent, Last uint64
	// HalfFull: the queue has reached half of one of its limits.
	HalfFull bool
}

// A client acknowledges about one window in a quarter of a second, so it needs a second for crowdedWindows
// windows. minCrowded is the lower bound for clients with a small Receive Maximum, whose window cannot
// grow.
const crowdedWindows, minCrowded = 4, 512

// IsCrowded reports whether the member must get no more messages, however quickly it reads.
func (l MemberLoad) IsCrowded() bool {
	return l.HalfFull || l.Waiting >= max(crowdedWindows*l.Window, minCrowded)
}

// MemberLag decides whether a member is behind: then others get its messages. A window that is full for a moment does not
// count, because every node has to learn of each change. The zero value is a member that is not behind.
type MemberLag struct {
	Behind bool
	last   uint64 // MemberLoad.Last at the previous periodic sample
}

// Sample updates Behind from the member's load. beat marks a periodic sample, and must be true at regular intervals.
// A member falls behind when it is crowded, or when a message has waited from one periodic sample to the next.
// It has caught up when a periodic sample finds half of its window free.
func (m *MemberLag) Sample(l MemberLoad, beat bool) {
	switch {
	case l.IsCrowded():
		m.Behind = true
	case !beat:
	case m.Behind:
		m.Behind = 2*l.Unfinished > l.Window
	default:
		m.Behind = l.Waiting > 0 && l.Sent < m.last
	}
	if beat {
		m.last = l.Last
	}
}
