package payload

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

const (
	// MaxLateness is how long before its arrival a sample may have been taken. It covers a weekend. Statistics must
	// read this far beyond the end of their range.
	MaxLateness = 72 * time.Hour
	// MaxLead is how far a clock may run ahead, and still show the order of its samples. It covers a wrong time zone.
	MaxLead = 24 * time.Hour
	// earliestSeconds is in 2001. An earlier time is from a clock that was never set, or counts since a start.
	earliestSeconds = 1e9

	maxDeviceBytes = 128
)

// DeviceSign joins a topic and a device. No Topic Name has it.
const DeviceSign = "#"

// RowName returns the name of a device's readings, such as plant/gateway#oven-1. Without a device, it is the topic.
func RowName(topic, device string) string {
	if device == "" {
		return topic
	}
	return topic + DeviceSign + device
}

// source is what Keys have found for a payload or an item.
type source struct {
	device string
	// parts is nil unless the device is of several members. It has the value of each, or "". devicePath is their place in TopicKeys.device.
	parts      []string
	devicePath int
	timeUs     uint64
	// timePath is the place in TopicKeys.time of the path that has given the time.
	timePath int
	// aheadUs is that time if it is after the arrival, and otherwise 0.
	aheadUs uint64
	// statedUs is the time as the payload has it, however implausible.
	statedUs float64
	// hasBadTime: the member that Keys name cannot be read as a time.
	hasBadTime bool
}

// Device is "" unless Keys name one.
func (c *context) Device() string {
	if c.source == nil {
		return ""
	}
	return c.source.device
}

// TimeUs is 0 unless Keys name a time. It is never after the arrival.
func (c *context) TimeUs() uint64 {
	if c.source == nil {
		return 0
	}
	return c.source.timeUs
}

// IgnoredLead is how far the time that Keys name lies after TimeUs. It is about 0 unless the arrival counts in its place.
func (c *context) IgnoredLead() (seconds float64) {
	if c.source == nil {
		return 0
	}
	return (c.source.statedUs - float64(c.source.timeUs)) / 1e6
}

// HasBadTime reports whether Keys name a time that cannot be read.
func (c *context) HasBadTime() bool { return c.source != nil && c.source.hasBadTime }

// SentUs is a time that TimeUs does not tell, or 0: one that Keys do not name, or one that is after the arrival.
func (c *context) SentUs() uint64 {
	if c.sentUs == 0 && c.source != nil {
		return c.source.aheadUs
	}
	return c.sentUs
}

// isTimedWithin reports whether the time that Keys have given to a reading lies in the object at r.path, at any depth.
// Then that object's other times are no nearer to the reading.
func (r *Reader) isTimedWithin(c *context) bool {
	if c.TimeUs() == 0 {
		return false
	}
	_, ok := r.below(r.keys.time[c.source.timePath])
	return ok
}

// IsTooLate reports whether a sample has come more than MaxLateness after its time.
func IsTooLate(timeUs, arrivalUs uint64) bool {
	return timeUs+uint64(MaxLateness.Microseconds()) < arrivalUs
}

// withKeys returns the context of a payload, or of an item in the list at r.path. The outermost device counts. The time
// of an item replaces that of its payload, unless its path is a later one.
func (r *Reader) withKeys(n node, c context, it *item) context {
	recordUs := 0.0
	if it.isRecord && r.ArrivalUs != 0 {
		if recordUs = inMicroseconds(it.at); it.at < 0 {
			recordUs = max(float64(r.ArrivalUs)+it.at*1e6, 1)
		}
		c.sentUs = plausible(recordUs, r.ArrivalUs)
	}
	if r.keys.isEmpty() {
		return c
	}
	s := source{timePath: len(r.keys.time) - 1}
	if c.source != nil {
		s = *c.source
	}
	isNew := r.findDevice(n, &s)
	for i := 0; i <= s.timePath && r.ArrivalUs != 0; i++ {
		rest, _ := r.below(r.keys.time[i])
		us, err := recordUs, error(nil)
		if recordUs != 0 && len(rest) == 1 && (rest[0] == "t" || rest[0] == "bt") {
			c.sentUs = 0
		} else if v, ok := r.lookUp(n, rest); ok {
			us, err = r.parseTime(v)
		} else {
			continue
		}
		if isNew, s.hasBadTime = true, err != nil; err == nil {
			s.statedUs = us
			sentUs := cmp.Or(plausible(us, r.ArrivalUs), r.ArrivalUs)
			if s.timeUs, s.aheadUs, s.timePath, c.at = min(sentUs, r.ArrivalUs), 0, i, us; sentUs > r.ArrivalUs {
				s.aheadUs = sentUs
			}
		}
		break
	}
	if isNew {
		c.source = &s
	}
	return c
}

// findDevice reports whether n names the device, or adds a member to it.
func (r *Reader) findDevice(n node, s *source) bool {
	if s.device != "" {
		return s.parts != nil && r.findParts(n, s.devicePath, s)
	}
	for i := range r.keys.device {
		if s.device = r.deviceAt(n, r.keys.device[i].whole); s.device != "" || r.findParts(n, i, s) {
			return true
		}
	}
	return false
}

// findParts looks for the members that a device of several still lacks.
func (r *Reader) findParts(n node, devicePath int, s *source) (isNew bool) {
	paths := r.keys.device[devicePath].parts
	for i, path := range paths {
		if s.parts != nil && s.parts[i] != "" {
			continue
		}
		text := r.deviceAt(n, path)
		if text == "" {
			continue
		}
		if !isNew { // the former ones belong to the enclosing object
			s.parts, isNew = append(make([]string, 0, len(paths)), s.parts...)[:len(paths)], true
		}
		s.parts[i] = text
	}
	if isNew {
		s.device, s.devicePath = joinParts(s.parts), devicePath
	}
	return isNew
}

var partEscapes = strings.NewReplacer(`/`, `\/`, `\`, `\\`)

// joinParts gives different names to different devices, also if they lack members.
func joinParts(parts []string) string {
	for parts[len(parts)-1] == "" {
		parts = parts[:len(parts)-1]
	}
	name := partEscapes.Replace(parts[0])
	for _, part := range parts[1:] {
		name += "/" + partEscapes.Replace(part)
	}
	return name
}

// deviceAt returns "" if n has no value at the path.
func (r *Reader) deviceAt(n node, path []string) string {
	rest, ok := r.below(path)
	if !ok {
		return ""
	}
	v, ok := r.lookUp(n, rest)
	if r.namesVary = r.namesVary || v.raw != ""; !ok {
		return ""
	}
	return deviceIn(v)
}

// isDevice reports whether a text is the device that Keys have found, or one of its members.
func (c *context) isDevice(text string) bool {
	return c.source != nil && text != "" && (text == c.source.device || slices.Contains(c.source.parts, text))
}

// parseTime returns microseconds.
func (r *Reader) parseTime(n node) (float64, error) {
	kind := field.Number
	if n.kind == quoted {
		kind = field.String
	}
	t, err := r.keys.times.Read(field.Value{Kind: kind, Text: n.text()}, time.UnixMicro(int64(r.ArrivalUs)))
	return float64(t.UnixMicro()), err
}

// below returns the rest of a path that leads through r.path. Otherwise it returns all of it.
func (r *Reader) below(path []string) (rest []string, ok bool) {
	if n := len(r.path); len(path) > n && slices.Equal(path[:n], r.path) {
		return path[n:], true
	}
	return path, false
}

// lookUp returns the value at a path, unless that is null, empty, an object or a list. If it is missing, the node is zero.
func (r *Reader) lookUp(n node, path []string) (node, bool) {
	for _, want := range path {
		position, err := -1, error(nil)
		if n.kind == list {
			position, err = strconv.Atoi(want)
		}
		if !n.isContainer() || err != nil {
			return node{}, false
		}
		m, isFound := r.members(n), false
		for i := 0; !isFound; i++ {
			key, value, ok := m.next()
			if !ok {
				return node{}, false
			}
			n, isFound = value, m.isObject && key == want || !m.isObject && i == position
		}
	}
	return n, !n.isContainer() && n.raw != "null" && n.text() != ""
}

// deviceIn keeps long names apart by a hash.
func deviceIn(n node) string {
	text := n.text()
	if len(text) <= maxDeviceBytes {
		return text
	}
	return fmt.Sprintf("%s…%08x", strings.ToValidUTF8(text[:maxDeviceBytes], ""), crc32.ChecksumIEEE([]byte(text)))
}

// Identifier says what a change of a member shows, unless Keys have made it the device.
type Identifier uint8

const (
	// MayCount is for an id, which may number the messages. Only a value that comes back shows several devices.
	MayCount Identifier = iota + 1
	// NamesDevice is for members such as deviceId.
	NamesDevice
)

// identifierIn gets a member of the object with the name parent. It returns 0 for most.
func identifierIn(parent, key string, r role, n node) Identifier {
	isNumber := n.kind == bare
	if parent == "tags" { // of Telegraf
		parent = ""
	}
	switch owner := roleOf(parent[strings.LastIndexByte(parent, '.')+1:]); {
	case n.raw == `""` || isNumber && (n.raw == "" || strings.Trim(n.raw, "0123456789") != ""), strings.EqualFold(key, "gatewayId"):
	case isNumber && strings.EqualFold(key, "sensor"): // it may be what the sensor has measured
		return MayCount
	case r == deviceRole, r == machineRole, parent == "" && strings.EqualFold(key, "channel"):
		return NamesDevice
	case r != idRole && (r != nameRole || isNumber):
	case owner == deviceRole, owner == machineRole, parent == "" && r == nameRole:
		return NamesDevice
	case parent == "":
		return MayCount
	}
	return 0
}

// IsVague reports whether a field that is a NamesDevice may also be a state of one device, such as the step of its program
// or the channel of its radio.
func IsVague(field string) bool { return roleOf(field) >= nameRole }

// sentIn returns the time in a member such as ts: see plausible.
func sentIn(n node, arrivalUs uint64) uint64 {
	if arrivalUs == 0 || n.isContainer() {
		return 0
	}
	text := n.text()
	if us := isoTimeIn(text); us != 0 {
		return plausible(float64(us), arrivalUs)
	}
	number, _ := numberIn(text)
	return plausible(inMicroseconds(number), arrivalUs)
}

// inMicroseconds tells the unit of a time as connectors do.
func inMicroseconds(t float64) float64 {
	switch {
	case t < 1e11:
		return t * 1e6
	case t < 1e14:
		return t * 1e3
	case t >= 1e17:
		return t / 1e3
	}
	return t
}

// plausible returns 0 for what is no time since earliestSeconds, and the arrival for one that is more than MaxLead ahead.
func plausible(us float64, arrivalUs uint64) uint64 {
	switch {
	case math.IsNaN(us) || us < earliestSeconds*1e6:
		return 0
	case us > float64(arrivalUs)+float64(MaxLead.Microseconds()):
		return arrivalUs
	}
	return uint64(us)
}

// IsPlausibleTime reports whether the value of a reading can give a Reading.SentUs.
func IsPlausibleTime(number float64, text string) bool {
	return number >= earliestSeconds || isoTimeIn(text) >= earliestSeconds*1e6
}
