package readings

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// With the key device, each device of a topic has an entry, whose name is TOPIC#DEVICE.

// Name is the topic, or TOPIC#DEVICE. It is unique among the rows of an answer.
func (r *Row) Name() string { return payload.RowName(r.Topic, r.Device) }

func cutDevice(name string) (topic, device string) {
	topic, device, _ = strings.Cut(name, payload.DeviceSign)
	return topic, device
}

// split returns the Topic Name of an entry, and its device.
func (e *entry) split() (topic, device string) {
	if !e.hasDevice {
		return e.topic, ""
	}
	return cutDevice(e.topic)
}

// exclusion leaves out one device of the topics that match a filter. Without a device, it leaves out their other messages.
type exclusion struct{ filter, device string }

// parseExclusion reads FILTER#DEVICE. A # that is a level belongs to the filter, and the device - stands for none.
func parseExclusion(text string) (x exclusion, ok bool) {
	x.filter, x.device, ok = strings.Cut(text, payload.DeviceSign)
	if ok && (x.filter == "" || strings.HasSuffix(x.filter, "/")) {
		x.filter += "#"
		x.device, ok = strings.CutPrefix(x.device, payload.DeviceSign)
	}
	if x.device == "-" {
		return exclusion{filter: x.filter}, ok
	}
	return x, ok && x.device != ""
}

// NamesDevice reports whether a text has the form FILTER#DEVICE, which is no Topic Filter.
func NamesDevice(text string) bool {
	_, ok := parseExclusion(text)
	return ok
}

// CheckExclude checks an item of Query.Exclude.
func CheckExclude(text string) error {
	if x, ok := parseExclusion(text); ok {
		text = x.filter
	}
	return topic.ValidateFilter(text)
}

// splitByDevice yields the readings of each device of a message, which it sorts. Markers alone make no device.
func splitByDevice(readings []payload.Reading) iter.Seq2[string, []payload.Reading] {
	return func(yield func(string, []payload.Reading) bool) {
		slices.SortStableFunc(readings, func(a, b payload.Reading) int { return cmp.Compare(a.Device(), b.Device()) })
		for len(readings) > 0 {
			device, n := readings[0].Device(), 1
			for n < len(readings) && readings[n].Device() == device {
				n++
			}
			if slices.ContainsFunc(readings[:n], func(r payload.Reading) bool { return !r.Kind.IsMarker() }) && !yield(device, readings[:n]) {
				return
			}
			readings = readings[n:]
		}
	}
}

// offerByDevice adds the readings of a message to the entries of their devices.
func (x *index) offerByDevice(r *record, readings []payload.Reading, isCut bool) {
	for device, own := range splitByDevice(readings) {
		x.change(payload.RowName(r.topic, device), r.stamp(), func(e *entry, mayChart bool) {
			e.hasDevice = device != ""
			e.note(r.stamp(), r.publisher)
			if x.add(e, r.stamp(), own, isCut, mayChart); r.stamp().end == e.end {
				e.shape = 0
			}
		})
	}
}

// unreadableEnd returns the end of the last unreadable message on the topic of a device, which may have been its own.
func (x *index) unreadableEnd(e *entry) uint64 {
	name, _ := e.split()
	if shared := x.byTopic[name]; shared != nil {
		if i := shared.find("", 0); i >= 0 && shared.values[i].kind() == payload.Unreadable {
			return shared.values[i].end
		}
	}
	return 0
}

// isOnlyUnreadable reports whether an entry has nothing but an unreadable message, which the devices of its topic show.
// The entries must be sorted.
func (x *index) isOnlyUnreadable(e *entry) bool {
	if x.reader.Keys == nil || e.hasDevice || len(e.values) != 1 || e.values[0].kind() != payload.Unreadable {
		return false
	}
	prefix := e.topic + payload.DeviceSign
	i, _ := slices.BinarySearchFunc(x.entries, prefix, func(e *entry, name string) int { return compareTopics(e.topic, name) })
	return i < len(x.entries) && strings.HasPrefix(x.entries[i].topic, prefix)
}
