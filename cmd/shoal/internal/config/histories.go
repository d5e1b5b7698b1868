package config

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// History declares a history, as "shoal history add" does.
type History struct {
	Name       string          `yaml:"name" doc:"its name in commands and subscriptions"`
	Topics     []string        `yaml:"topics,omitempty" doc:"the Topic Filters whose messages it keeps"`
	MaxAge     Duration        `yaml:"max-age,omitempty" doc:"retention: how long a message is kept; no limit if missing"`
	MaxBytes   SizeOrUnlimited `yaml:"max-bytes,omitempty" doc:"maximum size of its messages before compression, or unlimited; if missing, unlimited with a max-age and otherwise 1GiB and all that is unread"`
	Device     []string        `yaml:"device,omitempty" doc:"paths in payloads, such as deviceId, of which the first present one names the device of a reading; deviceId+ch is two members together"`
	Time       []string        `yaml:"time,omitempty" doc:"paths in payloads, such as ts, of which the first present one says when a reading was taken"`
	TimeFormat string          `yaml:"time-format,omitempty" doc:"form of these times, such as '%d.%m.%Y %H:%M:%S', or unix, unix-ms, unix-us or unix-ns"`
	TimeZone   string          `yaml:"time-zone,omitempty" doc:"zone of the times that name none, such as Europe/Berlin, UTC or '+01:00'"`
	ForTopics  []TopicKeys     `yaml:"for-topics,omitempty" doc:"another device or time for some of its topics"`
}

// TopicKeys replace the device or the time of a History for some topics.
type TopicKeys struct {
	Filter     string   `yaml:"filter" doc:"a Topic Filter; of several that match, the narrowest counts"`
	Device     []string `yaml:"device,omitempty" doc:"as for the history"`
	Time       []string `yaml:"time,omitempty" doc:"as for the history"`
	TimeFormat string   `yaml:"time-format,omitempty" doc:"form of the times that this filter names"`
	TimeZone   string   `yaml:"time-zone,omitempty" doc:"zone of the times that this filter names"`
}

// Definition returns h in the form of the API.
func (h *History) Definition() definition.History {
	d := definition.History{Name: h.Name, Topics: h.Topics, MaxAgeSeconds: uint64(time.Duration(h.MaxAge).Seconds()), MaxBytes: uint64(h.MaxBytes)}
	d.Keys = definition.Keys{Device: h.Device, Time: h.Time, TimeFormat: h.TimeFormat, TimeZone: h.TimeZone}
	for _, x := range h.ForTopics {
		d.ForTopics = append(d.ForTopics, definition.TopicKeys(x))
	}
	return d
}

// HistoryOf is the reverse of Definition. It leaves out a size that is the default.
func HistoryOf(d definition.History) History {
	h := History{
		Name: d.Name, Topics: d.Topics, MaxAge: Duration(time.Duration(d.MaxAgeSeconds) * time.Second),
		Device: d.Device, Time: d.Time, TimeFormat: d.TimeFormat, TimeZone: d.TimeZone,
	}
	if d.MaxBytes != d.DefaultBytes() {
		h.MaxBytes = SizeOrUnlimited(d.MaxBytes)
	}
	for _, x := range d.ForTopics {
		h.ForTopics = append(h.ForTopics, TopicKeys(x))
	}
	return h
}

func (h *History) checkKeys() error {
	var forTopics []payload.Paths
	for _, x := range h.ForTopics {
		forTopics = append(forTopics, payload.Paths(x))
	}
	return payload.CheckKeys(payload.Paths{Device: h.Device, Time: h.Time, TimeFormat: h.TimeFormat, TimeZone: h.TimeZone}, forTopics)
}

// SizeOrUnlimited is the Size of a history, which may be "unlimited".
type SizeOrUnlimited uint64

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *SizeOrUnlimited) UnmarshalYAML(n *yaml.Node) error {
	if value.Is(n.Value, "unlimited") {
		*s = history.UnlimitedBytes
		return nil
	}
	size, err := value.Size(n.Value)
	if err != nil {
		return value.Want(err, "a size such as 5GiB, or unlimited")
	}
	*s = SizeOrUnlimited(size)
	return nil
}

// MarshalYAML implements yaml.Marshaler.
func (s SizeOrUnlimited) MarshalYAML() (any, error) {
	if s == history.UnlimitedBytes {
		return "unlimited", nil
	}
	return value.SizeText(int64(s)), nil
}

func (c *draft) checkHistories() error {
	var errs []error
	seen := map[string]bool{}
	for i, h := range c.Histories {
		at := c.section("histories").item(i, fmt.Sprintf("part %d", i+1))
		if err := history.CheckName(h.Name); err != nil {
			errs = append(errs, at.key("name").errorf("%s: %w", value.Quoted(h.Name), err))
		} else if at = c.section("histories").item(i, h.Name); seen[h.Name] {
			errs = append(errs, at.errorf("another history has this name"))
		}
		seen[h.Name] = true
		errs = append(errs, h.check(at))
	}
	return errors.Join(errs...)
}

// check checks all keys but the name.
func (h *History) check(at position) error {
	var wrongKey error
	if err := h.checkKeys(); err != nil {
		key, reason, _ := strings.Cut(err.Error(), ": ")
		wrongKey = at.key(key).errorf("%s", reason)
	}
	return errors.Join(wrongKey, at.key("topics").wrap(history.CheckFilters(h.Topics)),
		at.key("max-age").wrap(history.CheckMaxAge(time.Duration(h.MaxAge).Seconds())), at.key("max-bytes").wrap(history.CheckMaxBytes(uint64(h.MaxBytes))))
}

// ReadHistory decodes and checks the keys of a history in another file.
func ReadHistory(file string, keys *yaml.Node) (*History, error) {
	h, at := &History{}, position{file, keys, "history " + itemName(keys, 0)}
	if err := at.decode(h); err != nil {
		return nil, err
	}
	if err := history.CheckName(h.Name); err != nil {
		return nil, position{file, keys, "history"}.key("name").errorf("%s: %w", value.Quoted(h.Name), err)
	}
	return h, h.check(at)
}

// wrap adds the place to err, which may be nil.
func (p position) wrap(err error) error {
	if err == nil {
		return nil
	}
	return p.errorf("%w", err)
}

// checkHistory checks the keys with which a connector reads a history.
func (c *Connector) checkHistory(at position) error {
	switch {
	case c.History == "" && c.Start != "":
		return at.key("start").errorf("needs the key history: only a history has past messages")
	case c.History == "":
		return nil
	case c.MQTT != nil:
		return at.key("history").errorf("is not for a bridge: let the other broker's clients subscribe to the history here")
	}
	if err := history.CheckName(c.History); err != nil {
		return at.key("history").errorf("%s: %w", value.Quoted(c.History), err)
	}
	if _, err := history.Since(c.Start, time.Now()); err != nil && c.Start != "" {
		return at.key("start").errorf("%s: %w", value.Quoted(c.Start), err)
	}
	return nil
}
