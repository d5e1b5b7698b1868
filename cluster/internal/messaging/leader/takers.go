package leader

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
)

// takers are the members of a Shared Subscription that may get stored messages, during one round of the reliever or the dispatcher.
type takers struct {
	directory.ShareTargets
	// members counts all members, also those with QoS 0.
	members uint32
	// room is how many more messages each process may be sent. One without room counts as behind.
	room map[directory.Source]int
	// isHanding: some process will have room when it has answered.
	isHanding bool
}

// takersOf reads this shard's members from its state, because the directory learns of changes a little later.
func (s *ledShard) takersOf(share string) *takers {
	all, own := s.view.Members(share), directory.Source{Group: s.replica.ID()}
	all.Candidates = slices.DeleteFunc(all.Candidates, func(c directory.ShareCandidate) bool { return c.Source == own })
	if all.Turns == nil {
		all.Turns = new(directory.Turns)
	}
	t := &takers{room: map[directory.Source]int{}}
	s.replica.Read(func(m *Machine) {
		if r := m.Shares().Route(share); r != nil {
			all.Candidates = append(all.Candidates, directory.CandidateOf(own, r))
		}
		t.ShareTargets = all.Takers()
		for _, c := range t.Candidates {
			if c.Node != "" && c.Ready() > 0 {
				t.room[c.Source] = transientPage * int(c.Ready())
				t.hand(c.Source, m.Handed(c.Node, c.Boot, share))
			}
		}
	})
	for _, c := range all.Candidates {
		t.members += c.Members
	}
	return t
}

// hand counts messages that are on their way to a target.
func (t *takers) hand(to directory.Source, count int) {
	if to.Node == "" {
		return
	}
	if t.room[to] = max(t.room[to]-count, 0); t.room[to] == 0 {
		c := &t.Candidates[slices.IndexFunc(t.Candidates, func(c directory.ShareCandidate) bool { return c.Source == to })]
		c.Behind, t.isHanding = c.Members, true
	}
}

// page returns how many messages the ready members can take at once. With keyed picks, all may be for one target.
func (t *takers) page(keyed bool) int {
	sum, least := 0, relieveLimit
	for _, c := range t.Candidates {
		room := relieveLimit
		if c.Node != "" {
			room = t.room[c.Source]
		}
		if c.Ready() > 0 {
			sum, least = sum+room, min(least, room)
		}
	}
	if keyed {
		return least
	}
	return min(sum, relieveLimit)
}
