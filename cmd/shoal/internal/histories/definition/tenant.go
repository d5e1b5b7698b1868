package definition

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// InTenant returns a history with the definition that a tenant sees: only the filters and keys that concern its topics, by its
// own names. It returns nil if the history keeps none of them. If h or ns is nil, it returns h.
func InTenant(h *shoalpb.HistoryInfo, ns *topic.Namespace) *shoalpb.HistoryInfo {
	if h == nil || ns == nil {
		return h
	}
	d := h.State.Definition
	own := &shoalpb.HistoryDefinition{Name: d.Name, MaxAgeMs: d.MaxAgeMs, Keys: keysInTenant(d.Keys, ns)}
	for _, f := range d.Filters {
		own.Filters = append(own.Filters, ownFilters(f, ns)...)
	}
	if own.Filters = slices.Compact(slices.Sorted(slices.Values(own.Filters))); len(own.Filters) == 0 {
		return nil
	}
	h = proto.CloneOf(h)
	h.State.Definition = own
	return h
}

// keysInTenant keeps the order of the filters, because the first one that has a key counts.
func keysInTenant(k *shoalpb.HistoryKeys, ns *topic.Namespace) *shoalpb.HistoryKeys {
	if k == nil {
		return nil
	}
	own := &shoalpb.HistoryKeys{Device: k.Device, Time: k.Time, TimeFormat: k.TimeFormat, TimeZone: k.TimeZone}
	for _, x := range k.ForTopics {
		for _, filter := range ownFilters(x.Filter, ns) {
			i := slices.IndexFunc(own.ForTopics, func(y *shoalpb.TopicKeys) bool { return y.Filter == filter })
			if i < 0 {
				i, own.ForTopics = len(own.ForTopics), append(own.ForTopics, &shoalpb.TopicKeys{Filter: filter})
			}
			y := own.ForTopics[i]
			if len(y.Device) == 0 {
				y.Device = x.Device
			}
			if len(y.Time) == 0 {
				y.Time, y.TimeFormat, y.TimeZone = x.Time, x.TimeFormat, x.TimeZone
			}
		}
	}
	return own
}

// anyReserved, as the first level of a filter from InTenant, matches every level that begins with $. MQTT has no wildcard for that,
// and allows no filter with this level.
const anyReserved = "$+"

// Matches is topic.MatchOne for a filter of a history, which may come from InTenant.
func Matches(filter, name string) bool { return topic.MatchOne(resolve(filter, name), name) }

// Intersects is topic.Intersects for such filters.
func Intersects(a, b string) bool { return topic.Intersects(resolve(a, b), resolve(b, a)) }

// Covers is topic.Covers for such filters.
func Covers(a, b string) bool { return topic.Covers(resolve(a, b), b) }

// resolve replaces anyReserved in a filter with the first level of another filter or name, if it matches that level.
func resolve(filter, other string) string {
	if rest, ok := strings.CutPrefix(filter, anyReserved); ok && strings.HasPrefix(other, "$") {
		level, _, _ := strings.Cut(other, "/")
		if level != anyReserved {
			return level + rest
		}
	}
	return filter
}

// ownFilters returns what a filter of the cluster matches in a tenant, by its names.
func ownFilters(filter string, ns *topic.Namespace) []string {
	if rest, ok := below(filter, ns.Mountpoint); ok && rest != "" && rest[0] != '$' {
		return []string{rest}
	}
	rest, ok := below(filter, topic.JoinTenant(ns.Tenant, ""))
	switch {
	case !ok || filter[0] != '$' || rest == "":
	case rest == "#":
		return []string{anyReserved + "/#"}
	case rest[0] == '+':
		return []string{anyReserved + rest[1:]}
	case rest[0] == '$':
		return []string{rest}
	}
	return nil
}

// below returns what is left of a filter after it has matched the levels of a prefix, which ends with a slash.
func below(filter, prefix string) (rest string, ok bool) {
	for level := range strings.SplitSeq(strings.TrimSuffix(prefix, "/"), "/") {
		if filter == "#" {
			break
		}
		first, rest, hasMore := strings.Cut(filter, "/")
		if filter = rest; !hasMore || first != "+" && first != level {
			return "", false
		}
	}
	return filter, true
}
