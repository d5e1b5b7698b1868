package directory

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// BanList has the bans that operators have set, in the order of compareBans. It does not
// change: every change of a ban makes a new list.
type BanList struct {
	Bans []*shoalpb.Ban
	row  []byte // for the state file
	// nextEndMs is the earliest EndsMs, 0 if no ban has one.
	nextEndMs uint64
}

// Find returns the ban of the same client, user or network, nil if there is none. A nil list is
// empty.
func (l *BanList) Find(b *shoalpb.Ban) *shoalpb.Ban {
	if l == nil {
		return nil
	}
	if i, found := slices.BinarySearchFunc(l.Bans, b, compareBans); found {
		return l.Bans[i]
	}
	return nil
}

// bans owns the bans that operators have set; the nodes apply them to their clients. The directory
// removes a ban when its time has passed, by a clock like that of a shard. A ban from before
// logformat.FormatFlow has no EndsMs: each node decides by its wall clock when it ends.
type bans struct {
	list *BanList // nil before the first ban
	// clock is the highest time of the entries, and anchor the last Tick with a wall time. Both are
	// kept only while a ban has EndsMs.
	clock  uint64
	anchor *shoalpb.Tick
	// entry has the clock of the entry that is being applied, and its rules.BansEndByClock.
	entry struct {
		clock       uint64
		endsByClock bool
	}
}

// Time returns the directory's clock, its last anchor, and when the next ban ends. next is 0 if none does.
func (m *machine) Time() (clockMs uint64, anchor *shoalpb.Tick, next uint64) {
	b := &m.bans
	if b.list == nil {
		return 0, nil, 0
	}
	return b.clock, b.anchor, b.list.nextEndMs
}

// advanceClock moves the clock to the time of an entry, and removes the bans that have ended.
func (b *bans) advanceClock(e *shoalpb.Entry, endsByClock bool) {
	b.entry.clock, b.entry.endsByClock = max(b.clock, e.ClockMs), endsByClock
	if b.list == nil || b.list.nextEndMs == 0 {
		return
	}
	if b.clock = b.entry.clock; b.list.nextEndMs <= b.clock {
		b.set(slices.DeleteFunc(slices.Clone(b.list.Bans), func(x *shoalpb.Ban) bool { return x.EndsMs != 0 && x.EndsMs <= b.clock }))
	}
}

// applyTick records an anchor: see package timekeeper.
func (m *machine) applyTick(t *shoalpb.Tick, _ *Effects) string {
	if b := &m.bans; t.WallMs != 0 && b.list != nil && b.list.nextEndMs != 0 {
		b.anchor = t
	}
	return ""
}

// Bans returns the present list, nil if there was never a ban.
func (m *machine) Bans() *BanList { return m.bans.list }

// applySetBan adds, replaces or lifts a ban, and removes those without EndsMs that had ended when the new one
// was set. It returns the reason of a refusal, or "".
func (m *machine) applySetBan(s *shoalpb.SetBan, _ *Effects) string { return m.bans.update(s) }

func (b *bans) update(s *shoalpb.SetBan) string {
	var old []*shoalpb.Ban
	if b.list != nil {
		old = b.list.Bans
	}
	i, found := slices.BinarySearchFunc(old, s.Ban, compareBans)
	now, ban := slices.Clone(old), s.Ban
	if b.entry.endsByClock && ban.UntilMs > ban.SinceMs {
		ban = proto.CloneOf(ban)
		ban.EndsMs = b.entry.clock + ban.UntilMs - ban.SinceMs
	}
	switch {
	case s.Lift && !found:
		return "there is no such ban"
	case s.Lift:
		now = slices.Delete(now, i, i+1)
	case found:
		now[i] = ban
	default:
		now = slices.Insert(now, i, ban)
	}
	now = slices.DeleteFunc(now, func(x *shoalpb.Ban) bool {
		return x != ban && x.EndsMs == 0 && x.UntilMs != 0 && x.UntilMs <= ban.SinceMs
	})
	if len(now) > maxBans {
		return fmt.Sprintf("the limit of %d bans is reached: remove one first", maxBans)
	}
	b.clock = b.entry.clock
	b.set(now)
	return ""
}

func (b *bans) set(list []*shoalpb.Ban) {
	b.list = &BanList{Bans: list, row: encode(&shoalpb.BansRow{Format: rowFormat, Bans: list})}
	for _, x := range list {
		if x.EndsMs != 0 {
			b.list.nextEndMs = min(x.EndsMs, cmp.Or(b.list.nextEndMs, x.EndsMs))
		}
	}
	if b.list.nextEndMs == 0 {
		b.clock, b.anchor = 0, nil
	}
}

// compareBans orders bans by what is banned.
func compareBans(a, b *shoalpb.Ban) int {
	return cmp.Or(strings.Compare(a.Client, b.Client), strings.Compare(a.User, b.User), strings.Compare(a.Network, b.Network))
}

// checkSetBan refuses what would take too much memory on all nodes. Whoever proposes a ban
// checks the rest.
func checkSetBan(s *shoalpb.SetBan) error {
	b := s.Ban
	if b == nil || len(b.Client)+len(b.User)+len(b.Network) == 0 || len(b.Client)+len(b.User)+len(b.Network)+len(b.Reason)+len(b.By) > maxBanBytes {
		return errIncomplete
	}
	return nil
}

// rows returns the row of the bans, none if there was never a ban.
func (b *bans) rows() []row {
	if b.list == nil {
		return nil
	}
	// The concatenation of two encoded messages decodes as one message with the fields of both.
	return []row{{bucketBans, onlyKey, slices.Concat(b.list.row, encode(&shoalpb.BansRow{ClockMs: b.clock, Anchor: b.anchor}))}}
}

func (b *bans) load(_, v []byte) error {
	var r shoalpb.BansRow
	if err := decode(v, &r); err != nil {
		return err
	}
	b.clock, b.anchor = r.ClockMs, r.Anchor
	b.set(r.Bans)
	return nil
}
