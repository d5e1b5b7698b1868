// Package history has the names and limits of histories, on which the broker, the shards and the API must agree. A
// history keeps the past messages of some topics, so that they can be read again. For example, a subscription to
// "$history/devices/-1h/devices/#" replays the last hour of the history "devices".
//
// The package parses such filters, and checks the definitions of histories. It stores nothing, and reads no clock.
package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// MaxNameBytes, MaxFilters and MaxFilterBytes bound a definition.
	MaxNameBytes   = 64
	MaxFilters     = 100
	MaxFilterBytes = 1024
	// MaxPerShard bounds the histories of a shard, because every log entry looks at each. Shards apply it, so it must never change.
	MaxPerShard = 32
	// MaxSubscriptions is how many subscriptions to histories a session may have. Each reads for itself.
	MaxSubscriptions = 16

	// DefaultBytes limits a history whose definition names neither a size nor an age. Nobody has chosen that limit, so it
	// deletes no unread message. Its odd byte tells it from a chosen 1GiB, wherever a definition travels. Shards apply it, so
	// it must never change.
	DefaultBytes = 1<<30 + 1
	// UnlimitedBytes stands for no limit of the size. It is the highest limit, so older nodes apply it correctly.
	UnlimitedBytes = 1 << 50

	// FormerPrefix begins the filters of the readers with which a connector finishes what its former definitions have
	// selected. They sort before its other readers.
	FormerPrefix = "$former/"
	// OverlapLag is how much later than a history a connector may queue a message, and still recognize it there. Shards
	// apply it, so it must never change.
	OverlapLag = 1200 * time.Millisecond

	// sessionPrefix has U+0000, which no Client Identifier may have ([MQTT-1.5.4-2]).
	sessionPrefix = "\x00" + historyLevel
)

// Session returns the name of the reserved session that has a history's subscriptions.
func Session(name string) string { return sessionPrefix + name }

// OfSession returns the history to which a session belongs. ok is false for all other sessions.
func OfSession(client string) (name string, ok bool) { return strings.CutPrefix(client, sessionPrefix) }

// Topic returns the Topic Name that stands for a history in access rules and traces. Only a client that may receive
// it may read the history.
func Topic(name string) string { return historyLevel + name }

// IsFormer reports whether a reader's filter begins with FormerPrefix.
func IsFormer(filter string) bool { return strings.HasPrefix(filter, FormerPrefix) }

// CheckName returns an error unless name can be that of a history.
func CheckName(name string) error {
	isOther := func(r rune) bool {
		return r != '-' && r != '_' && r != '.' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	if name == "" || len(name) > MaxNameBytes || strings.ContainsFunc(name, isOther) {
		return fmt.Errorf("want 1 to %d letters, digits, dots, hyphens or underscores", MaxNameBytes)
	}
	return nil
}

// CheckFilters returns an error unless a history can have these Topic Filters.
func CheckFilters(filters []string) error {
	if len(filters) == 0 || len(filters) > MaxFilters {
		return fmt.Errorf("want 1 to %d Topic Filters, such as plant/#", MaxFilters)
	}
	for _, filter := range filters {
		_, _, shared, err := topic.ParseShare(filter)
		switch {
		case len(filter) > MaxFilterBytes:
			return fmt.Errorf("%.40q...: want at most %d bytes", filter, MaxFilterBytes)
		case shared:
			return fmt.Errorf("%q: want no Shared Subscription, because a history keeps every message", filter)
		case err != nil:
			return fmt.Errorf("%q: %w", filter, err)
		}
	}
	return nil
}

// CheckMaxAge returns an error unless an operator may choose this limit. 0 is none.
func CheckMaxAge(seconds float64) error {
	if seconds != 0 && (seconds < 60 || seconds > 100*365*24*3600) {
		return errors.New("want a time from a minute to 100 years, such as 7d, or 0 for no limit")
	}
	return nil
}

// CheckMaxBytes returns an error unless an operator may choose this limit. 0 stands for the default.
func CheckMaxBytes(bytes uint64) error {
	if bytes != 0 && (bytes < 1<<20 || bytes > UnlimitedBytes) {
		return errors.New("want a size from 1MiB to 1024TiB, such as 5GiB")
	}
	return nil
}

// CheckDefinition returns an error unless a shard can apply d.
func CheckDefinition(d *shoalpb.HistoryDefinition) error {
	if d.GetMaxBytes() == 0 {
		return errors.New("a history needs a limit for its size")
	}
	return errors.Join(CheckName(d.Name), CheckFilters(d.Filters))
}

// Count returns how many records a history has had with the offsets from <= n < to. That is too many if the range has
// a gap that the state does not remember.
func Count(state *shoalpb.HistoryState, from, to uint64) uint64 {
	n := to - min(from, to)
	for _, gap := range state.Gaps {
		if low, high := max(from, gap.From), min(to, gap.To); low < high {
			n -= high - low
		}
	}
	return n
}

// Union returns the narrowest definition that keeps all that a or b keeps. If that would take too many Topic Filters,
// it has only those of a. It has the keys of a, or else of b. Shards apply it, so its results must not change.
func Union(a, b *shoalpb.HistoryDefinition) *shoalpb.HistoryDefinition {
	d := &shoalpb.HistoryDefinition{Name: a.Name, Filters: a.Filters, MaxBytes: max(a.MaxBytes, b.MaxBytes), Keys: cmp.Or(a.Keys, b.Keys)}
	if a.MaxAgeMs != 0 && b.MaxAgeMs != 0 {
		d.MaxAgeMs = max(a.MaxAgeMs, b.MaxAgeMs)
	}
	if more := Uncovered(b.Filters, a.Filters); len(more) > 0 {
		if all := append(Uncovered(a.Filters, more), more...); len(all) <= MaxFilters {
			slices.Sort(all)
			d.Filters = all
		}
	}
	return d
}

// Uncovered returns those of filters that none of kept covers.
func Uncovered(filters, kept []string) (list []string) {
	for _, filter := range filters {
		if !slices.ContainsFunc(kept, func(k string) bool { return topic.Covers(k, filter) }) {
			list = append(list, filter)
		}
	}
	return list
}

// Selects reports whether a cursor reads the messages of a topic.
func Selects(c *shoalpb.HistoryCursor, name string) bool {
	return (len(c.Filters) == 0 || matchesAny(c.Filters, name)) && !matchesAny(c.Excluded, name)
}

func matchesAny(filters []string, name string) bool {
	for _, filter := range filters {
		if topic.MatchOne(filter, name) {
			return true
		}
	}
	return false
}

// Record is a stored message as a scan of its history visits it. It is read only, and valid only during the visit.
type Record struct {
	Offset, WallUs uint64
	Topic          string
	// Publisher and Payload are empty if the record is malformed.
	Publisher string
	Payload   []byte
}
