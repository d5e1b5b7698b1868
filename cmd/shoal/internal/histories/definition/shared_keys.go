package definition

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// SharedKeys are the keys of one history. They describe the payloads of its topics, so they also apply in other histories.
type SharedKeys struct {
	History string
	Topics  []string
	Keys    *shoalpb.HistoryKeys
}

// Keeps reports whether the history keeps a topic.
func (s SharedKeys) Keeps(name string) bool {
	return slices.ContainsFunc(s.Topics, func(f string) bool { return Matches(f, name) })
}

// Overlaps reports whether the history may keep a topic of a filter.
func (s SharedKeys) Overlaps(filter string) bool {
	return slices.ContainsFunc(s.Topics, func(f string) bool { return Intersects(f, filter) })
}

// Equal reports whether two have the same content.
func (s SharedKeys) Equal(other SharedKeys) bool {
	return s.History == other.History && slices.Equal(s.Topics, other.Topics) && proto.Equal(s.Keys, other.Keys)
}

// SharedWith returns the keys of those other histories that have topics of d and read them differently, by name.
func SharedWith(d *shoalpb.HistoryDefinition, all []*shoalpb.HistoryInfo) (shared []SharedKeys) {
	for _, h := range all {
		other := h.State.Definition
		s := SharedKeys{other.Name, other.Filters, other.Keys}
		if s.Keys != nil && s.History != d.Name && !proto.Equal(s.Keys, d.Keys) && slices.ContainsFunc(d.Filters, s.Overlaps) {
			shared = append(shared, s)
		}
	}
	slices.SortFunc(shared, func(a, b SharedKeys) int { return strings.Compare(a.History, b.History) })
	return shared
}

// ParseShared returns what reads the payloads of a history. Its own keys go first. The result is nil if there are none at all.
func ParseShared(own *shoalpb.HistoryKeys, shared []SharedKeys) (*payload.Keys, error) {
	keys, err := payload.ParseKeys(own)
	if err != nil {
		return nil, err
	}
	for _, s := range shared {
		other, err := payload.ParseKeys(s.Keys)
		if err != nil {
			return nil, fmt.Errorf("history %s: %w", s.History, err)
		}
		keys = keys.Or(other, s.Keeps)
	}
	return keys, nil
}
