package readings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// advice says what ends a doubt. Its command is for the one topic, because a member may mean something else in others.
func (v *view) advice(history string, f *fact, d Doubt) string {
	name, _ := v.entry.split()
	has := keySource.hasDevice
	if d == OutOfOrder || d == BadTime {
		has = keySource.hasTime
	}
	keys := firstWith(v.index.keySources(history, name), has)
	change := func(flag string, paths []string) string {
		text := "shoal history change " + keys.history + " --for " + value.VisibleShellWord(name)
		for _, p := range paths { // the flag replaces all
			text += " " + flag + " " + value.VisibleShellWord(p)
		}
		return text
	}
	switch d {
	case Devices:
		path := payload.PathOf(f.member)
		if v.entry.hasDevice {
			return "several devices seem to share this row; tell them apart with: " + change("--device", withPart(keys.Device, path))
		}
		return "several devices seem to share this topic; tell them apart with: " + change("--device", withPath(keys.Device, path, false))
	case OutOfOrder:
		path := v.timePath(v.entry.values[f.place].name.text)
		if f.hasSampleTime && (path == unknownPath || slices.Contains(keys.Time, path)) {
			return "an older sample came last, with a time that is still to come; check the device's clock"
		}
		command := change("--time", withPath(keys.Time, path, f.hasSampleTime))
		for _, flag := range [][2]string{{" --time-format ", keys.TimeFormat}, {" --time-zone ", keys.TimeZone}} {
			if flag[1] != "" {
				command += flag[0] + value.VisibleShellWord(flag[1])
			}
		}
		return "an older sample came last; order them with: " + command
	case BadTime:
		return "its time cannot be read; set its form with: " + change("--time", keys.Time) + " --time-zone ZONE --time-format FORMAT"
	case Listed:
		return "it came in a list that is no batch of samples with different times; name an item, such as " + f.member +
			", or if the items are devices: " + change("--device", withPath(keys.Device, unknownPath, false))
	case Units:
		return fmt.Sprintf("its records have different units; name one, such as %s", f.member)
	}
	return "a sample that is outside the threshold, or no number, came after this one, with an older time; check the device's clock"
}

// keysFor returns the keys that are in force for a topic, as payload.Keys.For finds them. all may be nil.
func keysFor(all *shoalpb.HistoryKeys, name string) *shoalpb.TopicKeys {
	k := &shoalpb.TopicKeys{Device: all.GetDevice(), Time: all.GetTime(), TimeFormat: all.GetTimeFormat(), TimeZone: all.GetTimeZone()}
	for _, x := range slices.Backward(all.GetForTopics()) {
		if !definition.Matches(x.Filter, name) {
			continue
		}
		if len(x.Device) > 0 {
			k.Device = x.Device
		}
		if len(x.Time) > 0 {
			k.Time, k.TimeFormat, k.TimeZone = x.Time, x.TimeFormat, x.TimeZone
		}
	}
	return k
}

// withPath adds a path. The first one that is present counts, so a new one must go before one that has found something.
func withPath(paths []string, path string, isFirst bool) []string {
	paths = slices.DeleteFunc(slices.Clone(paths), func(p string) bool { return p == path })
	return slices.Insert(paths, len(paths)*rankOf(!isFirst), path)
}

// withPart returns one device that is all members of the former ones and a further one, since it is not known which has named the row.
func withPart(paths []string, path string) []string {
	var parts []string
	for _, p := range slices.Concat(paths, []string{path}) {
		for _, part := range payload.Parts(p) {
			if !slices.Contains(parts, part) {
				parts = append(parts, part)
			}
		}
	}
	return []string{strings.Join(parts, payload.PartSign)}
}

const unknownPath = "PATH"

// timePath returns the path of the time that is nearest to a field.
func (v *view) timePath(field string) string {
	for _, parent := range slices.Backward(slices.Collect(payload.Parents(field))) {
		for _, f := range v.all() {
			member, ok := cutField(parent, f.name)
			if ok && payload.IsTime(member) && payload.IsPlausibleTime(f.number, f.text) {
				return payload.PathOf(f.name)
			}
		}
	}
	if item, ok := strings.CutSuffix(field, "].v"); ok { // the base time of SenML is no field
		return payload.PathOf(item + "].bt")
	}
	return unknownPath
}
