package payload

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

// Summary has the readings of one message.
type Summary struct {
	Items []Value `json:"items,omitempty"`
	// Cut: the message may have further readings.
	Cut bool `json:"cut,omitempty"`
}

// Value is a reading of a message. A batch has several of one field.
type Value struct {
	// Field is a name as for the statistics of a history. It is empty if the payload is one value.
	Field string `json:"field"`
	// Position is the name by positions, such as values.0.v, if field names an item by its key.
	Position string `json:"position,omitempty"`
	// Number is missing for a text. true counts as 1.
	Number *float64 `json:"number,omitempty"`
	// Text has up to 64 bytes of the value, unless that is a bare number.
	Text string `json:"text,omitempty"`
	// Earlier: the message has a reading of this field with a later time.
	Earlier bool `json:"earlier,omitempty"`
	// Repeat: it is a sample of a batch under its position, such as 0.temp. The message also has it under the name without that.
	Repeat bool `json:"repeat,omitempty"`
	// Device is present if the history's key device finds one.
	Device string `json:"device,omitempty"`
	// SampleTime is present if the history's key time finds one.
	SampleTime time.Time `json:"sample_time,omitzero"`
}

// MaxSummary is how many readings of a message the API returns.
const MaxSummary = 1000

// Bytes is about the size of s as JSON.
func (s Summary) Bytes() (n int) {
	const valueJSON = 100
	for _, v := range s.Items {
		n += valueJSON + len(v.Field) + len(v.Position) + len(v.Text) + len(v.Device)
	}
	return n
}

// BirthOf returns a Birth for Resolve. declared may be nil.
func BirthOf(declared sparkplug.Birth) *Birth {
	if declared == nil {
		return nil
	}
	return &Birth{declared: declared}
}

// Summarize returns the first readings of a message. birth is for Sparkplug B, and may be nil.
func (r *Reader) Summarize(topic string, payload []byte, birth *Birth, most int) (s Summary) {
	var readings []Reading
	readings, s.Cut = r.Read(topic, payload)
	at, needless := positions{}, needlessUnits(readings)
	for _, x := range readings {
		x = birth.Resolve(x)
		number, text := x.Value()
		switch {
		case x.Kind == Position:
			at.add(x.Name, text)
			continue
		case x.Kind.IsMarker(), needless[x.Name]:
			continue
		case x.Kind == Unreadable:
			s.Cut = s.Cut || len(readings) > 1 // otherwise the payload is no document
			continue
		case len(s.Items) == most:
			s.Cut = true
			return s
		case x.Kind == Untyped:
			text = "(no birth)"
		}
		v := Value{Field: x.Name, Position: at.nameOf(x.Name), Text: text, Earlier: x.IsEarlier, Repeat: x.isRepeat, Device: x.Device()}
		if us := x.TimeUs(); us != 0 {
			v.SampleTime = time.UnixMicro(int64(us)).UTC()
		}
		if !math.IsNaN(number) {
			v.Number = &number
		}
		s.Items = append(s.Items, v)
	}
	return s
}

// needlessUnits returns the names with a unit whose records have only that unit.
func needlessUnits(readings []Reading) map[string]bool {
	needless, units := map[string]bool{}, map[string]string{}
	for _, x := range readings {
		if x.Kind != Unit {
			continue
		}
		first := cmp.Or(units[x.Name], x.value.raw)
		if units[x.Name] = first; first != x.value.raw {
			needless[NameWithUnit(x.Name, first)] = false
		} else if _, isKnown := needless[NameWithUnit(x.Name, first)]; !isKnown {
			needless[NameWithUnit(x.Name, first)] = true
		}
	}
	return needless
}

// positions has the names by position of items with keys: values.0 for values[temp].
type positions map[string]string

func (p positions) add(position, key string) {
	item := ItemName(position[:max(strings.LastIndexByte(position, '.'), 0)], key)
	if inner := p.nameOf(position); inner != "" {
		position = inner
	}
	p[item] = position
}

// nameOf returns "" for a name that is in no item with a key.
func (p positions) nameOf(name string) string {
	if len(p) == 0 {
		return ""
	}
	for _, parent := range slices.Backward(slices.Collect(Parents(name))) {
		if position, ok := p[parent]; ok {
			return position + name[len(parent):]
		}
	}
	return ""
}
