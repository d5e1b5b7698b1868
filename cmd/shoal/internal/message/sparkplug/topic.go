// Package sparkplug reads Sparkplug B: its topics, its payloads, and the births that give names to aliases.
// It does no I/O. Publishers choose the payloads, so all work and memory are bounded.
package sparkplug

import (
	"slices"
	"strings"
)

const namespace = "spBv1.0/"

// Topic is a topic whose messages have metrics: spBv1.0/GROUP/TYPE/NODE, and /DEVICE for a device.
type Topic struct {
	// Prefix has the levels that a bridge has put in front, with their last slash.
	Prefix                    string
	Group, Type, Node, Device string
}

var typesByLevels = map[int][]string{3: {"NDATA", "NBIRTH", "NDEATH", "NCMD"}, 4: {"DDATA", "DBIRTH", "DDEATH", "DCMD"}}

func cutNamespace(name string) (prefix, rest string, ok bool) {
	prefix, rest, ok = strings.Cut(name, namespace)
	return prefix, rest, ok && (prefix == "" || strings.HasSuffix(prefix, "/"))
}

// ParseTopic reports whether name is a Topic.
func ParseTopic(name string) (Topic, bool) {
	prefix, rest, ok := cutNamespace(name)
	if !ok {
		return Topic{}, false
	}
	levels := strings.SplitN(rest, "/", 5)
	if len(levels) < 3 || !slices.Contains(typesByLevels[len(levels)], levels[1]) {
		return Topic{}, false
	}
	return Topic{prefix, levels[0], levels[1], levels[2], strings.Join(levels[3:], "")}, true
}

// IsState reports whether name is the topic of a host application's state, which has no metrics.
func IsState(name string) bool {
	_, rest, ok := cutNamespace(name)
	return ok && strings.HasPrefix(rest, "STATE/")
}

func (t Topic) String() string {
	name := t.Prefix + namespace + t.Group + "/" + t.Type + "/" + t.Node
	if t.Type[0] == 'D' {
		name += "/" + t.Device
	}
	return name
}

// IsBirth reports whether the messages declare the metrics of an edge node or a device.
func (t Topic) IsBirth() bool { return t.Type[1:] == "BIRTH" }

// IsData reports whether the messages have new values.
func (t Topic) IsData() bool { return t.Type[1:] == "DATA" }

// IsDeath reports whether the messages say that an edge node or a device is offline.
func (t Topic) IsDeath() bool { return t.Type[1:] == "DEATH" }

// Birth returns the topic whose messages declare the metrics of t.
func (t Topic) Birth() string {
	t.Type = t.Type[:1] + "BIRTH"
	return t.String()
}

// OfNode returns a topic of t's edge node, such as that of the type NCMD.
func (t Topic) OfNode(messageType string) string {
	t.Type = messageType
	return t.String()
}

// ChangeType replaces a type in a Topic Filter, such as DATA by BIRTH. It keeps the N or D before it.
func ChangeType(filter, from, to string) string {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if level == "N"+from || level == "D"+from {
			levels[i] = level[:1] + to
		}
	}
	return strings.Join(levels, "/")
}
