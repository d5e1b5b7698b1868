package payload

import (
	"math"
	"strings"
)

// MaxTextBytes is how much of a text a reading keeps.
const MaxTextBytes = 64

// Kind says what a Reading is.
type Kind uint8

const (
	// Plain is a number or a text.
	Plain Kind = iota
	// Unreadable stands for all of the payload that has not been read. Its name is "", and it may hide any other reading.
	Unreadable
	// Untyped is an integer of Sparkplug B whose sign only its birth knows. Its text has the bits.
	Untyped

	// The other kinds are markers. If the text of one changes between messages, so does the meaning of some names.

	// Position has the key of the item at a position. Its name is like values.0.
	Position
	// Length has the length of a list without keys, such as a batch of samples.
	Length
	// Tag has the key of a payload that is one item, as in {"tag":"oven","value":95}. Its value comes twice: also as [oven].value.
	Tag
	// Unit has the unit of a record of SenML, such as [oven]. Its value comes twice: see NameWithUnit.
	Unit
)

// IsMarker reports whether a reading of this kind is no value.
func (k Kind) IsMarker() bool { return k >= Position }

// Reading is a value in a message. Its texts may keep the whole payload in memory.
type Reading struct {
	Name string
	Kind Kind
	// IsEarlier: the message is a batch, and has a reading with this name and a later time. Otherwise the last one is the latest.
	IsEarlier bool
	// Identifies says whether it may name the device of the other readings of its Sample.
	Identifies Identifier

	value node
	context
}

// context is what the surroundings say about a value.
type context struct {
	isBad bool
	// role is that of the member in which it lies, in the innermost object that is still being read.
	role role
	// isInItem: an item or a metric encloses it, whose name says whose value it is.
	isInItem bool
	// isBatched: a batch encloses it. The lists in a batch are no batches, or each level would double the work.
	isBatched bool
	// isRepeat: see IsRepeat.
	isRepeat bool
	// Sample numbers the documents of a payload, the items of its batches, and those with a device.
	Sample int32
	at     float64 // see item.at
	base   float64 // is added to the number
	// sentUs is the time that a member such as ts seems to give it, unless Keys give one that is as near. It is 0 for none.
	sentUs uint64
	source *source // may be nil
}

// IsRepeat reports whether a reading names a sample of a batch by its position or key, as 0.temp does. The message also has it as temp.
func (c *context) IsRepeat() bool { return c.isRepeat }

// IsListed reports whether a reading lies in a list, of whatever kind.
func (c *context) IsListed() bool { return c.isInItem || c.isBatched }

// TimeInBatch orders the samples of a batch, in any unit. It is 0 outside of a batch, and if Keys name a time.
func (c *context) TimeInBatch() float64 {
	if !c.isBatched || c.TimeUs() != 0 {
		return 0
	}
	return c.at
}

// Value returns the number, or NaN if there is none. The text is "" if the number says it all. So it stays for true, for
// 21 °C, and for what is in quotes: "1.10" may be a version.
func (r *Reading) Value() (number float64, text string) { return r.valueWith(shorten) }

// WholeValue is Value with a text of any length.
func (r *Reading) WholeValue() (number float64, text string) {
	return r.valueWith(func(text string) string { return text })
}

func (r *Reading) valueWith(shorten func(string) string) (number float64, text string) {
	text = r.value.text()
	if r.Kind.IsMarker() || r.Kind == Untyped {
		return math.NaN(), text
	}
	number, isPlain := numberIn(text)
	const exactDigits = 1 << 53
	switch {
	case r.isBad && !math.IsNaN(number):
		return math.NaN(), shorten(text) + " " + badText
	case r.Kind == Unreadable || math.IsNaN(number):
		return math.NaN(), shorten(text)
	case r.base != 0:
		return number + r.base, ""
	case isPlain && r.value.kind == bare && math.Abs(number) < exactDigits:
		return number, ""
	}
	return number, shorten(text)
}

func shorten(text string) string {
	if len(text) <= MaxTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:MaxTextBytes], "") + "…"
}
