package mapping

import (
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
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
func (r *Reader) convert(v field.Value, to conversion) (field.Value, error) {
	isText := v.Kind == field.String || v.Kind == field.Bytes
	switch {
	case to == unconverted || v.Kind == field.Missing:
		return v, nil
	case to == toTime:
		t, err := r.timeOf(v)
		return field.Value{Kind: field.String, Text: t.UTC().Format(TimeLayout)}, err
	case to == toString && isText && utf8.ValidString(v.Text):
		return field.Value{Kind: field.String, Text: v.Text}, nil
	case to == toString || isText && r.mapping.isSparkplug: // a metric has declared its type
		return field.Value{}, nil
	}
	switch text := strings.ToLower(v.Bare()); {
	case to == toBoolean && (text == "true" || text == "false"):
		return field.Value{Kind: field.Bool, Text: text}, nil
	case to == toBoolean:
		return field.Value{}, nil
	case text == "true":
		return field.Value{Kind: field.Number, Text: "1"}, nil
	case text == "false":
		return field.Value{Kind: field.Number, Text: "0"}, nil
	}
	return r.mapping.Number(v)
}

// Number returns the number in v as the options say: see field.Value.AsNumber.
func (m *Mapping) Number(v field.Value) (field.Value, error) {
	return v.AsNumber(m.Options.DecimalComma)
}
