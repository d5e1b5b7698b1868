package definition

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Keys say how readings are taken from the messages of a history, old ones too.
type Keys struct {
	// Device has paths such as deviceId, of which the first present one names the device. Each device has its own readings.
	// deviceId+ch is a device of two members together.
	Device []string `json:"device,omitempty"`
	// Time has paths such as ts, of which the first present one says when a sample was taken.
	Time []string `json:"time,omitempty"`
	// TimeFormat is as for connectors.
	TimeFormat string `json:"time_format,omitempty"`
	// TimeZone is that of the times that name none.
	TimeZone string `json:"time_zone,omitempty"`
	// ForTopics replace device or time for some topics. Of several filters that match and have the key, the narrowest counts.
	ForTopics []TopicKeys `json:"for_topics,omitempty"`
}

// TopicKeys are the keys of a history for some of its topics.
type TopicKeys struct {
	// Filter is a Topic Filter.
	Filter string   `json:"filter"`
	Device []string `json:"device,omitempty"`
	Time   []string `json:"time,omitempty"`
	// TimeFormat and time_zone belong to the time beside them.
	TimeFormat string `json:"time_format,omitempty"`
	TimeZone   string `json:"time_zone,omitempty"`
}

// Parse checks the keys, and returns what reads payloads with them.
func (k Keys) Parse() (*payload.Keys, error) { return payload.ParseKeys(k.message()) }

func (k Keys) message() *shoalpb.HistoryKeys {
	row := &shoalpb.HistoryKeys{Device: k.Device, Time: k.Time, TimeFormat: k.TimeFormat, TimeZone: k.TimeZone}
	for _, x := range k.ForTopics {
		row.ForTopics = append(row.ForTopics, &shoalpb.TopicKeys{Filter: x.Filter, Device: x.Device, Time: x.Time, TimeFormat: x.TimeFormat, TimeZone: x.TimeZone})
	}
	slices.SortFunc(row.ForTopics, func(a, b *shoalpb.TopicKeys) int { return compareFilters(a.Filter, b.Filter) })
	return row
}

// compareFilters puts the narrower one first: at the first level that differs, a name comes before + and that before #.
func compareFilters(a, b string) int {
	width := func(level string) int { return slices.Index([]string{"+", "#"}, level) }
	return slices.CompareFunc(strings.Split(a, "/"), strings.Split(b, "/"), func(x, y string) int {
		return cmp.Or(width(x)-width(y), strings.Compare(x, y))
	})
}

func (k Keys) row() *shoalpb.HistoryKeys {
	if len(k.Device)+len(k.Time)+len(k.ForTopics) == 0 {
		return nil
	}
	return k.message()
}

func keysOf(row *shoalpb.HistoryKeys) Keys {
	k := Keys{Device: row.GetDevice(), Time: row.GetTime(), TimeFormat: row.GetTimeFormat(), TimeZone: row.GetTimeZone()}
	for _, x := range row.GetForTopics() {
		k.ForTopics = append(k.ForTopics, TopicKeys{x.Filter, x.Device, x.Time, x.TimeFormat, x.TimeZone})
	}
	return k
}

// general returns the keys of the whole history. Their filter is "".
func (k Keys) general() TopicKeys { return TopicKeys{"", k.Device, k.Time, k.TimeFormat, k.TimeZone} }

// Own returns the keys that are set for exactly this filter, or with "" those of the whole history.
func (k Keys) Own(filter string) TopicKeys {
	if filter == "" {
		return k.general()
	}
	if i := slices.IndexFunc(k.ForTopics, func(x TopicKeys) bool { return x.Filter == filter }); i >= 0 {
		return k.ForTopics[i]
	}
	return TopicKeys{Filter: filter}
}

// Text describes the keys for people. It is "" for none.
func (k Keys) Text() string {
	parts := []string{k.general().text()}
	for _, x := range keysOf(k.message()).ForTopics {
		parts = append(parts, x.text()+" for "+x.Filter)
	}
	return strings.TrimPrefix(strings.Join(parts, "; "), "; ")
}

func (k TopicKeys) text() string {
	var parts []string
	for _, key := range [][2]string{
		{"device", strings.Join(k.Device, " or ")}, {"time", strings.Join(k.Time, " or ")}, {"time-format", k.TimeFormat}, {"time-zone", k.TimeZone},
	} {
		if key[1] != "" {
			parts = append(parts, key[0]+" "+key[1])
		}
	}
	return strings.Join(parts, ", ")
}
