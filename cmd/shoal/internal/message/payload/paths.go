package payload

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxPaths bounds the paths of a key, and the members of a device.
	maxPaths = 8
	// Each message is compared with each of up to maxTopicKeys filters.
	maxTopicKeys, maxFilterBytes = 64, 1024

	// PartSign joins the paths of a device that is several members together, as in deviceId+ch.
	PartSign = "+"
)

// Keys say which members name the device and the time in the messages of a history. Safe for concurrent use.
type Keys struct {
	// all has the keys of the whole history, which have no filter, after those for its topics. See also Or.
	all []TopicKeys
}

// TopicKeys are the keys of some topics. The zero value has none.
type TopicKeys struct {
	filter string
	// keeps is nil for a history's own keys. For those of another one, it reports whether that keeps a topic.
	keeps  func(topic string) bool
	device []devicePath
	time   [][]string
	times  field.TimeReader
}

// devicePath is one item of the key device. A member whose name has a PartSign is found by whole, which goes first.
type devicePath struct {
	whole []string
	parts [][]string // nil for one member
}

// ParseKeys returns nil if there are no paths. An error begins with the name of its key. row may be nil.
func ParseKeys(row *shoalpb.HistoryKeys) (*Keys, error) {
	if len(row.GetForTopics()) > maxTopicKeys {
		return nil, fmt.Errorf("for-topics: want at most %d Topic Filters; one such as plant/+/gateway covers many topics", maxTopicKeys)
	}
	k, seen := new(Keys), map[string]bool{}
	for _, x := range row.GetForTopics() {
		own, err := parseTopicKeys(x)
		switch {
		case err != nil:
		case len(x.Filter) > maxFilterBytes:
			err = fmt.Errorf("want at most %d bytes", maxFilterBytes)
		case seen[x.Filter]:
			err = errors.New("is given twice")
		case own.isEmpty():
			err = errors.New("want a device or a time")
		default:
			err = topic.ValidateFilter(x.Filter)
		}
		if err != nil {
			return nil, fmt.Errorf("for-topics: filter %.100q: %w", x.Filter, err)
		}
		k.all, seen[x.Filter] = append(k.all, own), true
	}
	own, err := parseTopicKeys(&shoalpb.TopicKeys{Device: row.GetDevice(), Time: row.GetTime(), TimeFormat: row.GetTimeFormat(), TimeZone: row.GetTimeZone()})
	if err != nil || own.isEmpty() && len(k.all) == 0 {
		return nil, err
	}
	k.all = append(k.all, own)
	return k, nil
}

// Paths are the keys of a history, or of some of its topics, as a configuration has them.
type Paths struct {
	Filter               string
	Device, Time         []string
	TimeFormat, TimeZone string
}

// CheckKeys returns the error that ParseKeys would.
func CheckKeys(all Paths, forTopics []Paths) error {
	row := &shoalpb.HistoryKeys{Device: all.Device, Time: all.Time, TimeFormat: all.TimeFormat, TimeZone: all.TimeZone}
	for _, x := range forTopics {
		row.ForTopics = append(row.ForTopics, &shoalpb.TopicKeys{Filter: x.Filter, Device: x.Device, Time: x.Time, TimeFormat: x.TimeFormat, TimeZone: x.TimeZone})
	}
	_, err := ParseKeys(row)
	return err
}

func parseTopicKeys(row *shoalpb.TopicKeys) (k TopicKeys, err error) {
	k.filter = row.Filter
	if k.device, err = parseEach(row.Device, parseDevicePath); err != nil {
		return k, fmt.Errorf("device: %w", err)
	}
	if k.time, err = parseEach(row.Time, parsePath); err != nil {
		return k, fmt.Errorf("time: %w", err)
	}
	switch {
	case len(k.time) == 0 && row.TimeFormat+row.TimeZone != "":
		return k, errors.New("time: is missing; time-format and time-zone need the path of the time, such as ts")
	case len(row.TimeFormat) > MaxNameBytes || len(row.TimeZone) > MaxNameBytes:
		return k, fmt.Errorf("time-format: want at most %d bytes, and as many for time-zone", MaxNameBytes)
	}
	k.times, err = field.NewTimeReader(row.TimeFormat, row.TimeZone, 0)
	return k, err
}

func parseEach[T any](texts []string, parse func(string) (T, error)) (all []T, err error) {
	if len(texts) > maxPaths {
		return nil, fmt.Errorf("want at most %d paths", maxPaths)
	}
	for _, text := range texts {
		path, err := parse(text)
		if err != nil {
			return nil, fmt.Errorf("%.100q: %w", text, err)
		}
		all = append(all, path)
	}
	return all, nil
}

func parsePath(text string) ([]string, error) {
	if len(text) > MaxNameBytes {
		return nil, fmt.Errorf("want at most %d bytes", MaxNameBytes)
	}
	path, err := field.SplitPath(text)
	switch {
	case errors.Is(err, field.ErrBracket):
		return nil, errors.New("want a path without the items of lists, such as values.ts")
	case err != nil:
		return nil, err
	case len(path) > maxDepth:
		return nil, fmt.Errorf("want at most %d levels", maxDepth)
	case strings.Contains(text, ","):
		return nil, errors.New("want one path; give each of several by itself, or write a+b for a device that is two members together")
	}
	return path, nil
}

func parseDevicePath(text string) (p devicePath, err error) {
	if p.whole, err = parsePath(text); err != nil {
		return p, err
	}
	if parts := Parts(text); len(parts) > 1 {
		p.parts, err = parseEach(parts, parsePath)
	}
	return p, err
}

// Parts returns the paths in an item of the key device, such as deviceId and ch for deviceId+ch. A name such as V+ is one path.
func Parts(text string) (parts []string) {
	begin := 0
	for i := 0; i <= len(text); i++ {
		if i+1 < len(text) && text[i] == '\\' {
			i++
		} else if i == len(text) || text[i] == PartSign[0] {
			if _, err := parsePath(text[begin:i]); err != nil {
				return []string{text}
			}
			parts, begin = append(parts, text[begin:i]), i+1
		}
	}
	return parts
}

// Or returns keys that fall back on those of another history, for the topics that this keeps. k and other may be nil.
func (k *Keys) Or(other *Keys, keeps func(topic string) bool) *Keys {
	if other == nil {
		return k
	}
	both := new(Keys)
	if k != nil {
		both.all = slices.Clone(k.all)
	}
	for _, x := range other.all {
		x.keeps = keeps
		both.all = append(both.all, x)
	}
	return both
}

// For returns the keys of a topic. The device and the time are each from the first filter that matches and has one. k may be nil.
func (k *Keys) For(name string) (own TopicKeys) {
	if k == nil {
		return own
	}
	for i := range k.all {
		x := &k.all[i]
		if x.filter != "" && !topic.MatchOne(x.filter, name) || x.keeps != nil && !x.keeps(name) {
			continue
		}
		if own.device == nil {
			own.device = x.device
		}
		if own.time == nil {
			own.time, own.times = x.time, x.times
		}
	}
	return own
}

// HasTime reports whether some topic has the key time. It accepts nil.
func (k *Keys) HasTime() bool {
	return k != nil && slices.ContainsFunc(k.all, TopicKeys.HasTime)
}

// HasDevice reports whether it has the key device.
func (k TopicKeys) HasDevice() bool { return k.device != nil }

// HasTime reports whether it has the key time.
func (k TopicKeys) HasTime() bool { return k.time != nil }

func (k TopicKeys) isEmpty() bool { return k.device == nil && k.time == nil }
