package payload

import (
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

const aliasPrefix = "[alias "

// readSparkplug returns false if the payload is something else, such as the JSON that some gateways send on these topics.
func (r *Reader) readSparkplug(t sparkplug.Topic, payload []byte) bool {
	p, err := sparkplug.Decode(payload, nil)
	if err != nil {
		return false
	}
	if !t.IsBirth() && !t.IsData() {
		return true
	}
	arrivalUs := r.ArrivalUs // its topic names the device, and it marks old values itself
	r.keys, r.ArrivalUs = TopicKeys{}, 0
	defer func() { r.ArrivalUs = arrivalUs }()
	for m := range p.Metrics() {
		name := memberName("", m.Name)
		if name == "" && m.HasAlias {
			name = aliasPrefix + strconv.FormatUint(m.Alias, 10) + "]"
		}
		c := context{isBad: m.Quality != "" && doubtInText("qualitycode", m.Quality) != noDoubt, at: float64(m.Timestamp), isInItem: true}
		value, _, _ := cutScalar(m.Value+",", false)
		if m.Value != "" && kindOf(m.Value[0]) >= object {
			value, _ = r.cutContainer(m.Value)
		}
		switch {
		case m.IsHistorical: // it is not the present value, and the time of its message is not its own
			r.historical = append(r.historical, name)
		case name == "":
			r.failure = "(a metric without a name)"
		case m.IsUntyped && !c.isBad && len(name) <= MaxNameBytes:
			r.add(Reading{Name: name, Kind: Untyped, value: value, context: c})
		default:
			r.walk(name, value, 1, c)
		}
		if r.failure == tooManyText {
			break
		}
	}
	return true
}

// Birth has what a birth of Sparkplug B declares.
type Birth struct {
	declared sparkplug.Birth
	// Bytes is about the memory that it takes.
	Bytes int
	// session is the metric bdSeq of an edge node, or "".
	session string
	// The births from the End sameSince on declare what this one does. otherEnd is the End of the last one that does not.
	sameSince, otherEnd uint64
}

// About what a Birth takes, without its names.
const birthBytes, metricBytes = 64, 100

// ParseBirth reads a birth or a death. An invalid one declares nothing.
func ParseBirth(payload []byte) *Birth {
	b := &Birth{declared: sparkplug.ParseBirth(payload), Bytes: birthBytes + metricBytes}
	if p, err := sparkplug.Decode(payload, nil); err == nil {
		for m := range p.Metrics() {
			if b.Bytes += metricBytes + len(m.Name); m.Name == "bdSeq" {
				b.session = strings.Clone(shorten(m.Value))
			}
		}
	}
	return b
}

// Share lets a new Birth use the memory of an earlier one, if it declares the same. It returns the Bytes that are its own.
func (b *Birth) Share(earlier *Birth) int {
	if !sparkplug.SameBirth(b.declared, earlier.declared) {
		return b.Bytes
	}
	b.declared = earlier.declared
	return birthBytes
}

// IsAlias reports whether the name of a reading of Sparkplug B is only an alias.
func IsAlias(name string) bool { return strings.HasPrefix(name, aliasPrefix) }

// Resolve returns a reading with the name and the sign that the birth declares. b may be nil.
func (b *Birth) Resolve(r Reading) Reading {
	if b == nil {
		return r
	}
	if digits, rest, _ := strings.Cut(strings.TrimPrefix(r.Name, aliasPrefix), "]"); IsAlias(r.Name) {
		if alias, _ := strconv.ParseUint(digits, 10, 64); b.declared.NameOf(alias) != "" {
			r.Name = memberName("", b.declared.NameOf(alias)) + rest
		}
	}
	if r.Kind != Untyped {
		return r
	}
	if f, err := ParseField(r.Name); err == nil && b.declared.TypeOf(f.steps[0].text) != 0 {
		bits, _ := strconv.ParseUint(r.value.raw, 10, 64)
		r.Kind, r.value.raw = Plain, sparkplug.Integer(bits, b.declared.TypeOf(f.steps[0].text))
	}
	return r
}

// Stored returns a reading for Resolve, from what Value has returned.
func Stored(name string, kind Kind, text string) Reading {
	return Reading{Name: name, Kind: kind, value: node{kind: bare, raw: text}}
}

// DataTopic returns the topic on which the edge node or device of t sends its values. Its births and deaths count for that topic.
func DataTopic(t sparkplug.Topic) string {
	t.Type = t.Type[:1] + "DATA"
	return t.String()
}

// Life has the last birth and the last death of an edge node or a device, up to some place in a history.
type Life struct {
	Birth, Death Event
}

// Event is a birth or a death. The zero value is none.
type Event struct {
	// End is the offset of its message, plus 1.
	End uint64
	*Birth
}

// Ended returns the End of the last message that has ended a birth of l, or 0. node is the Life of a device's edge node,
// whose birth ends those of its devices too.
func (l Life) Ended(node Life) uint64 { return max(l.died(), node.died(), node.Birth.End) }

// NoteBirth takes the births in any order, and keeps the last one.
func (l *Life) NoteBirth(end uint64, payload []byte) (isLast bool) {
	last := l.Birth
	if end > last.End {
		b := ParseBirth(payload)
		if b.sameSince, b.otherEnd = end, last.End; last.Birth != nil && sparkplug.SameBirth(b.declared, last.declared) {
			b.sameSince, b.otherEnd = last.sameSince, last.otherEnd
		}
		l.Birth = Event{end, b}
		return true
	}
	switch {
	case end <= last.otherEnd:
	case sparkplug.SameBirth(sparkplug.ParseBirth(payload), last.declared):
		last.sameSince = min(last.sameSince, end)
	case end > last.sameSince:
		last.sameSince, last.otherEnd = last.End, end
	default:
		last.otherEnd = end
	}
	return false
}

// BirthAt returns what is declared for the message with this End, or nil if that is not known.
func (l Life) BirthAt(end uint64) *Birth {
	if l.Birth.Birth == nil || end < l.Birth.sameSince {
		return nil
	}
	return l.Birth.Birth
}

// died ignores the Will of an earlier connection, which may come after the next birth.
func (l Life) died() uint64 {
	if b, d := l.Birth.Birth, l.Death.Birth; b != nil && d != nil && b.session != "" && d.session != "" && b.session != d.session {
		return 0
	}
	return l.Death.End
}
