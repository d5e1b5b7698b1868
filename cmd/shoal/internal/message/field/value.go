package field

import (
	"encoding/json"
	"iter"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// Kind is the type of a Value.
type Kind uint8

const (
	// Missing is a field that the message does not have, or JSON's null.
	Missing Kind = iota
	// String is UTF-8. It may have zero bytes if it comes from JSON.
	String
	// Bytes is a payload or Correlation Data, which may be anything.
	Bytes
	Number
	Bool
	Object
	Array
)

// Value is the content of a field.
type Value struct {
	Kind Kind
	// Text is a string without quotes or escapes, or else the value as the publisher wrote it. So
	// numbers keep all their digits.
	Text string
}

// FromJSON converts a value that gjson has found.
func FromJSON(r gjson.Result) Value {
	switch {
	case r.Type == gjson.Null:
		return Value{}
	case r.Type == gjson.String:
		return Value{String, r.Str}
	case r.Type == gjson.Number:
		return Value{Number, r.Raw}
	case r.IsBool():
		return Value{Bool, r.Raw}
	case r.IsArray():
		return Value{Array, r.Raw}
	}
	return Value{Object, r.Raw}
}

// Bare returns the text without blanks around it, and a payload also without quotes.
func (v Value) Bare() string {
	text := strings.TrimSpace(strings.TrimPrefix(v.Text, "\ufeff"))
	if v.Kind == Bytes && len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"' {
		return strings.TrimSpace(text[1 : len(text)-1])
	}
	return text
}

// JSON returns a String in quotes, and other values as they are.
func (v Value) JSON() string {
	if v.Kind == Missing {
		return "null"
	}
	if v.Kind != String {
		return v.Text
	}
	quoted, _ := json.Marshal(v.Text) // cannot fail for a string
	return string(quoted)
}

// Members returns the members of an Object, or the items of an Array with their indexes as names.
func (v Value) Members() iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) {
		gjson.Parse(v.Text).ForEach(func(key, member gjson.Result) bool {
			return yield(key.String(), FromJSON(member))
		})
	}
}

// decimal limits the digits and the exponent, because 1e999999999 would take big.Rat very long.
var decimal = lazyregexp.New(`^-?\d{1,40}(\.\d{1,40})?([eE][+-]?\d{1,2})?$`)

func (v Value) rational() (*big.Rat, bool) {
	text := strings.TrimSpace(v.Text)
	if !decimal.MatchString(text) {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}

// Int returns a whole number, however it is written: 21, 21.0 or 2.1e1.
func (v Value) Int() (int64, bool) {
	if n, err := strconv.ParseInt(v.Text, 10, 64); err == nil {
		return n, true
	}
	n, ok := v.rational()
	if !ok || !n.IsInt() || !n.Num().IsInt64() {
		return 0, false
	}
	return n.Num().Int64(), true
}

// UnixTime reads a number of seconds, milliseconds, microseconds or nanoseconds since 1970. Its size
// tells the unit, which is unambiguous for times from March 1973 until the year 2262.
func (v Value) UnixTime() (time.Time, bool) { return v.unixTime(0) }

func (v Value) unixTime(unit time.Duration) (time.Time, bool) {
	n, ok := v.rational()
	if !ok || n.Sign() < 0 && unit == 0 {
		return time.Time{}, false
	}
	if unit == 0 {
		size, _ := n.Float64()
		unit = time.Second
		for limit := 1e11; size >= limit && unit > time.Nanosecond; limit *= 1000 {
			unit /= 1000
		}
	}
	n.Mul(n, big.NewRat(int64(unit), 1))
	nanoseconds := new(big.Int).Quo(n.Num(), n.Denom())
	return time.Unix(0, nanoseconds.Int64()).UTC(), nanoseconds.IsInt64()
}
