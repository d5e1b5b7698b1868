package field

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// conversion is the prefix of a field that gives its value a type, as in number.json.temp.
type conversion uint8

const (
	unconverted conversion = iota
	toNumber
	toString
	toBoolean
	toTime
)

var conversions = map[string]conversion{"number": toNumber, "string": toString, "boolean": toBoolean, "time": toTime}

// convert returns Missing for a value of another type, so that the items of a list can go to a column for each type.
func (r *Reader) convert(v Value, to conversion) (Value, error) {
	isText := v.Kind == String || v.Kind == Bytes
	switch {
	case to == unconverted || v.Kind == Missing:
		return v, nil
	case to == toTime:
		t, err := r.timeOf(v)
		return Value{String, t.UTC().Format(TimeLayout)}, err
	case to == toString && isText && utf8.ValidString(v.Text):
		return Value{String, v.Text}, nil
	case to == toString || isText && r.mapping.isSparkplug: // a metric has declared its type
		return Value{}, nil
	}
	switch text := strings.ToLower(v.bare()); {
	case to == toBoolean && (text == "true" || text == "false"):
		return Value{Bool, text}, nil
	case to == toBoolean:
		return Value{}, nil
	case text == "true":
		return Value{Number, "1"}, nil
	case text == "false":
		return Value{Number, "0"}, nil
	}
	return r.mapping.Number(v)
}

// bare returns the text without blanks around it, and a payload also without quotes.
func (v Value) bare() string {
	text := strings.TrimSpace(strings.TrimPrefix(v.Text, "\ufeff"))
	if v.Kind == Bytes && len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"' {
		return strings.TrimSpace(text[1 : len(text)-1])
	}
	return text
}

// maxScalarBytes is the longest text that is examined as a number or a time.
const maxScalarBytes = 200

var (
	withPoint = regexp.MustCompile(`^(?:\+|(-))?0*(\d*)(?:(\.\d+)|\.)?([eE][+-]?\d+)?$`)
	withComma = regexp.MustCompile(`^[+-]?(\d*|[1-9]\d{0,2}([. '\x{a0}\x{202f}]\d{3})+)(,\d+)?([eE][+-]?\d+)?$`)
	// numeric matches whatever is meant as a number, and pointOrGroup what can mean two.
	numeric      = regexp.MustCompile(`^[+-]?[.,]?\d[\d., '\x{a0}\x{202f}]*([eE][+-]?\d+)?$`)
	pointOrGroup = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.\d{3}$`)
	commaToPoint = strings.NewReplacer(",", ".", ".", "", " ", "", "'", "", "\u00a0", "", "\u202f", "")
)

// Number returns the number in v, also if that is text, in the form of JSON. It returns Missing if v is something else,
// and an error if v could mean two numbers.
func (m *Mapping) Number(v Value) (Value, error) {
	if v.Kind == Number {
		return v, nil
	}
	text := v.bare()
	if isPlainDecimal(text) && !m.Options.DecimalComma {
		return Value{Number, text}, nil
	}
	switch hasComma := strings.Contains(text, ","); {
	case len(text) > maxScalarBytes || !numeric.MatchString(text):
		return Value{}, nil
	case !m.Options.DecimalComma:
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
