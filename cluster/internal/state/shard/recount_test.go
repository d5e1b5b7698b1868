package shard

import (
	"maps"
	"slices"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
)

// recount counts what the parts of a machine have added up for operators, and the sets that only the leader reads.
func recount(t *rapid.T, m *Machine) {
	names, wills, subscribed, sharing := 0, 0, 0, 0
	held := map[*session]struct{}{}
	for _, s := range m.sessions.byClient {
		names += len(s.client)
		if s.hasWill() {
			wills += body.ContentBytes(s.will().Message) + body.Overhead
		}
		subscribed += len(s.subs) + s.readers().Len()
		sharing += len(s.subs.shared())
		if s.hasFormer() {
			held[s] = struct{}{}
		}
	}
	if m.sessions.nameBytes != names || m.storedWillBytes != wills || m.Stats().Subscriptions != subscribed || m.sharedCount != sharing {
		t.Fatalf("names %d %d, wills %d %d, subscribed %d %d, sharing %d %d", m.sessions.nameBytes, names, m.storedWillBytes, wills, m.Stats().Subscriptions, subscribed, m.sharedCount, sharing)
	}
	if !maps.Equal(held, m.withFormer) {
		t.Fatalf("held %d, %d", len(m.withFormer), len(held))
	}
	pinned, due := map[*body.Body]bool{}, 0
	for d := range m.due.All {
		due++
		if d.Pick == nil {
			pinned[d.Body] = true
		}
	}
	if m.due.Len() != due || m.bodies.Pinned() != len(pinned) {
		t.Fatalf("due %d %d, pinned %d %d", m.due.Len(), due, m.bodies.Pinned(), len(pinned))
	}
	for s := range m.hints.shares.Unsent() {
		if m.sessions.byClient[s.client] != s {
			t.Fatalf("%s is stranded and gone", s.client)
		}
	}
	for name, f := range m.filters.shared {
		seated := slices.DeleteFunc(slices.Clone(f.subs), func(sub *subscription) bool { return !sub.session.isSeated() })
		slices.SortFunc(seated, func(a, b *subscription) int { return byClient(a.session, b.session) })
		if connected := slices.Collect(m.shares.Connected(name)); !slices.Equal(connected, seated) || len(slices.Collect(m.shares.Members(name))) != len(f.subs) {
			t.Fatalf("share %s: %d members are connected, and %d are listed", name, len(seated), len(connected))
		}
		if change := m.shares.Announce(name); change != nil {
			t.Fatalf("the directory was not told of %v", change)
		}
	}
	if n := len(retainedEntries(m)); n != m.retained.Len() {
		t.Fatalf("slots %d topics %d", n, m.retained.Len())
	}
	for k, p := range m.processes.byKey {
		live := 0
		for _, s := range p.conns {
			live += boolToInt(s != nil)
		}
		if live != len(p.conns)-p.gaps && p.swept == 0 {
			t.Fatalf("process %v gone %d of %d, %d", k, p.gaps, len(p.conns), live)
		}
	}
}
