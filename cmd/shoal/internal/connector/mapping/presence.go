package mapping

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// absentAfter is how many messages must lack a field, and none have it, before that is a problem.
const absentAfter = 10

// presence records whether messages have a field. Safe for concurrent use.
type presence struct {
	wasSeen atomic.Bool
	// lacking counts the messages without it, up to the entry last.
	lacking, last atomic.Uint64
}

// note ignores samples, whose seq is 0, and counts a message once. p may be nil.
func (p *presence) note(seq uint64, exists bool) {
	switch {
	case p == nil || seq == 0 || p.wasSeen.Load():
	case exists:
		p.wasSeen.Store(true)
	case seq > p.last.Load():
		p.last.Store(seq)
		p.lacking.Add(1)
	}
}

// Notices names the fields that no message has had, such as a mistyped path, and all that was passed to Note.
func (m *Mapping) Notices() []target.Notice {
	all := m.deviations.list()
	for _, f := range m.fields {
		if p := f.presence; p == nil || p.wasSeen.Load() || p.lacking.Load() < absentAfter {
			continue
		}
		n := target.Notice{Level: target.Problem, Text: fmt.Sprintf(
			"no message has had the field %s; compare it with a message in `shoal connector test`, or write optional.%[1]s if it is rare", f)}
		if !slices.Contains(all, n) {
			all = append(all, n)
		}
	}
	return all
}

// Absent returns the fields that no row of a message has.
func (m *Mapping) Absent(message *target.Message) (names []string) {
	absent, r := slices.Clone(m.fields), m.NewReader(target.Source{}, message)
	for len(absent) > 0 && r.Next() {
		absent = slices.DeleteFunc(absent, func(f Field) bool {
			_, exists, err := r.find(f)
			return exists || err != nil
		})
	}
	for _, f := range absent {
		if r.row > 0 && !slices.Contains(names, f.name) {
			names = append(names, f.name)
		}
	}
	return names
}
