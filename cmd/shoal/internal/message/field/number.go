package field

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// maxScalarBytes is the longest text that is examined as a number or a time.
const maxScalarBytes = 200

var (
	withPoint = lazyregexp.New(`^(?:\+|(-))?0*(\d*)(?:(\.\d+)|\.)?([eE][+-]?\d+)?$`)
	withComma = lazyregexp.New(`^[+-]?(\d*|[1-9]\d{0,2}([. '\x{a0}\x{202f}]\d{3})+)(,\d+)?([eE][+-]?\d+)?$`)
	// numeric matches whatever is meant as a number, and pointOrGroup what can mean two.
	numeric      = lazyregexp.New(`^[+-]?[.,]?\d[\d., '\x{a0}\x{202f}]*([eE][+-]?\d+)?$`)
	pointOrGroup = lazyregexp.New(`^[+-]?[1-9]\d{0,2}\.\d{3}$`)
	commaToPoint = strings.NewReplacer(",", ".", ".", "", " ", "", "'", "", "\u00a0", "", "\u202f", "")
)

// AsNumber returns the number in v, also if that is text, in the form of JSON. It returns Missing if v is something else,
// and an error if v could mean two numbers. decimalComma is the key decimal-comma.
func (v Value) AsNumber(decimalComma bool) (Value, error) {
	if v.Kind == Number {
		return v, nil
	}
	text := v.Bare()
	if isPlainDecimal(text) && !decimalComma {
		return Value{Number, text}, nil
	}
	switch hasComma := strings.Contains(text, ","); {
	case len(text) > maxScalarBytes || !numeric.MatchString(text):
		return Value{}, nil
	case !decimalComma:
		if hasComma {
			return Value{}, fmt.Errorf("%q is not a number; if its comma is a decimal comma, set decimal-comma: true", text)
		}
	case pointOrGroup.MatchString(text):
		return Value{}, fmt.Errorf("%q is ambiguous with decimal-comma: its point may separate thousands or decimals", text)
	case withComma.MatchString(text):
		text = commaToPoint.Replace(text)
	case hasComma:
		return Value{}, fmt.Errorf("%q is not a number with a decimal comma", text)
	}
	parts := withPoint.FindStringSubmatch(text)
	if parts == nil {
		return Value{}, nil
	}
	return Value{Number, parts[1] + cmp.Or(parts[2], "0") + parts[3] + parts[4]}, nil
}

// isPlainDecimal recognizes most numbers, such as -21.5, without allocating.
func isPlainDecimal(text string) bool {
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	return isDigits(whole) && (whole[0] != '0' || whole == "0") && (!hasPoint || isDigits(fraction))
}

func isDigits(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }
