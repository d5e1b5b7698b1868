package readings

import (
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// One history answers for a topic, but the keys of all histories that keep it apply. Otherwise an old history without keys
// would hide those of a new one.

// keySource is a history, and the keys that it has for one topic.
type keySource struct {
	history string
	*shoalpb.TopicKeys
}

func (s keySource) hasDevice() bool { return len(s.Device) > 0 }

func (s keySource) hasTime() bool { return len(s.Time) > 0 }

func (s keySource) deviceText() string { return definition.Keys{Device: s.Device}.Text() }

func (s keySource) timeText() string {
	return definition.Keys{Time: s.Time, TimeFormat: s.TimeFormat, TimeZone: s.TimeZone}.Text()
}

// keySources returns the histories that keep a topic, in the order in which their keys count. own is that of the index.
func (x *index) keySources(own, name string) []keySource {
	all := []keySource{{own, keysFor(x.keys, name)}}
	for _, s := range x.shared {
		if s.Keeps(name) {
			all = append(all, keySource{s.History, keysFor(s.Keys, name)})
		}
	}
	return all
}

// firstWith returns the source from which a key comes, or the index's own history if none has it.
func firstWith(all []keySource, has func(keySource) bool) keySource {
	return all[max(slices.IndexFunc(all, has), 0)]
}

// noteDisagreement remembers the first topic for which two histories have different keys.
func (l *lister) noteDisagreement(e *entry) {
	x := l.view.index
	if len(x.shared)+rankOf(x.keys != nil) < 2 || l.disagreement != nil || e.isSparkplug {
		return
	}
	name, _ := e.split()
	all := x.keySources(l.History, name)
	device, time := firstWith(all, keySource.hasDevice), firstWith(all, keySource.hasTime)
	note := func(a, b keySource, text func(keySource) string) {
		l.disagreement = fmt.Errorf("two histories disagree about %s: %s has %s, and %s has %s; make them equal, or remove one of these settings with shoal history change",
			value.Quoted(name), a.history, text(a), b.history, text(b))
	}
	for _, s := range all {
		switch {
		case s.hasDevice() && !slices.Equal(s.Device, device.Device):
			note(device, s, keySource.deviceText)
		case s.hasTime() && (!slices.Equal(s.Time, time.Time) || s.TimeFormat != time.TimeFormat || s.TimeZone != time.TimeZone):
			note(time, s, keySource.timeText)
		}
	}
}
