package retainedsend

// Until all nodes have the route of a new subscription, a message may come by an earlier route, and a newer one by none. The
// client would keep the older one. So the subscription is pending at first: it matches nothing, and its send brings the values.
// When the route is visible, the node ends that by a command, before SUBACK. So does the first page, which is read then too.

// Activate lets all subscriptions of a session match.
func (t *Store) Activate(x *State) {
	for _, r := range x.list() {
		if r.pending {
			t.touch(x)
			r.pending = false
		}
	}
}

// LeaveToSends reports whether a copy is only for pending subscriptions. Then their sends have to bring its topic.
func (t *Store) LeaveToSends(x *State, c Copy) bool {
	others := c.Subscriptions
	for _, r := range x.list() {
		if r.pending && c.isFor(r) && !r.isOwn(x, c.Message) && r.matches(c.Message.Topic) {
			others--
		}
	}
	if others > 0 {
		return false
	}
	if c.Message.Retain {
		t.NoteLatest(x, c.Message)
		t.NoteDropped(x, c)
	}
	return true
}
