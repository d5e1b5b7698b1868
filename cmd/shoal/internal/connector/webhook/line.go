package webhook

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

// These limits keep a payload from becoming a far longer line, because nested names repeat their parents.
const (
	maxFields    = 1000
	maxNameBytes = 256
)

// Line maps a message to a point of InfluxDB's line protocol.
type Line struct {
	Measurement    string            `yaml:"measurement,omitempty" doc:"measurement; it may have fields of the message, as in ${topic.1}; mqtt if missing"`
	Tags           map[string]string `yaml:"tags,omitempty" doc:"the field of the message for each tag, such as topic.2; the tag topic if missing"`
	Fields         map[string]string `yaml:"fields,omitempty" doc:"the field of the message for each float, string or boolean, such as json.temp; all values of the payload if missing"`
	IntegerFields  map[string]string `yaml:"integer-fields,omitempty" doc:"the same for integers"`
	Time           string            `yaml:"time,omitempty" doc:"field of the message with the time of the point; received if missing"`
	OnTypeConflict string            `yaml:"on-type-conflict,omitempty" doc:"if a field has another type in InfluxDB: rename, as to value_float, or set-aside; rename if missing, unless fields are named without each"`
}

// lineFormat sends a point of InfluxDB's line protocol for each message, or for each of its items.
type lineFormat struct {
	mapping                *mapping.Mapping
	measurement            mapping.Template
	tags, fields, integers []mapping.Named
	time                   mapping.Field
}

// withDefaults gives the births and the data of a Sparkplug metric one series.
func (c Line) withDefaults(isSparkplug bool) *Line {
	tags := map[string]string{"topic": "topic"}
	if isSparkplug {
		tags = map[string]string{"group": "json.group", "node": "json.node", "device": "json.device", "metric": "item.name"}
		tags["topic_prefix"] = "json.prefix" // or a device could write into the series of another one
		if c.Time = cmp.Or(c.Time, "item.timestamp"); len(c.Fields)+len(c.IntegerFields) == 0 {
			c.Fields = map[string]string{"value": "number.item.value", "text": "string.item.value"}
		}
	}
	if len(c.Tags) == 0 {
		c.Tags = tags
	}
	return &c
}

func newLineFormat(c *Line, m *mapping.Mapping) (*lineFormat, error) {
	f := &lineFormat{mapping: m}
	c = c.withDefaults(m.Options.IsSparkplug())
	var err error
	if f.measurement, err = m.Template(cmp.Or(c.Measurement, "mqtt")); err == nil {
		_, err = appendMeasurement(nil, f.measurement.Sample())
	}
	if err != nil {
		return nil, fmt.Errorf("measurement: %w", err)
	}
	isTaken := map[string]bool{"time": true}
	for _, section := range []struct {
		key     string
		mapping map[string]string
		into    *[]mapping.Named
	}{{"tags", c.Tags, &f.tags}, {"fields", c.Fields, &f.fields}, {"integer-fields", c.IntegerFields, &f.integers}} {
		if *section.into, err = m.Fields(section.mapping); err != nil {
			return nil, fmt.Errorf("%s: %w", section.key, err)
		}
		for _, n := range *section.into {
			if _, err := appendKey(nil, n.Name); err != nil {
				return nil, fmt.Errorf("%s: %w", section.key, err)
			}
			if isTaken[n.Name] {
				return nil, fmt.Errorf("%s: %s: is the name of the time, or of another tag or field; want another name", section.key, n.Name)
			}
			isTaken[n.Name] = true
		}
	}
	if f.time, err = m.Field(cmp.Or(c.Time, "received")); err != nil {
		return nil, fmt.Errorf("time: %w", err)
	}
	if m.HasItems() && !f.measurement.DiffersByItem() && !f.time.DiffersByItem() && !slices.ContainsFunc(f.tags, func(tag mapping.Named) bool { return tag.Field.DiffersByItem() }) {
		return nil, errors.New("tags: the items of a message would replace each other in InfluxDB; add a tag such as item.id or item-key, or take time from the item")
	}
	return f, nil
}

func (*lineFormat) request(parts []part) (http.Header, []byte) {
	return http.Header{"Content-Type": {"text/plain; charset=utf-8"}}, join(parts, "")
}

func (f *lineFormat) encode(from target.Source, m *target.Message) ([]byte, error) {
	r, lines, lacksValues := f.mapping.NewReader(from, m), make([]byte, 0, 128), false
	for r.Next() {
		more, err := f.appendPoint(lines, &r, m)
		if errors.Is(err, errNoValue) { // the protocol has no nulls
			if lacksValues = true; f.mapping.HasItems() {
				r.Note(target.Note, "some items have no value for any field, such as a null or a list, and are left out")
			}
		} else if r.Fail(err); err == nil {
			r.Count(len(more) - len(lines))
			lines = more
		}
	}
	if r.Err() != nil || len(lines) == 0 && lacksValues && !f.mapping.Options.IsSparkplug() {
		return nil, cmp.Or(r.Err(), errNoValue)
	}
	return lines, nil
}

var errNoValue = errors.New("the message has no value for any field")

func (f *lineFormat) appendPoint(line []byte, r *mapping.Reader, m *target.Message) ([]byte, error) {
	measurement, err := f.measurement.Expand(r)
	if err == nil {
		line, err = appendMeasurement(line, measurement)
	}
	if err != nil {
		return nil, fmt.Errorf("measurement: %w", err)
	}
	for _, tag := range f.tags {
		v, err := r.Read(tag.Field)
		if err == nil && v.Text != "" { // the protocol has no empty tags
			line, _ = appendKey(append(line, ','), tag.Name) // checked by newLineFormat
			line, err = appendEscaped(append(line, '='), v.Text, ",= ")
		}
		if err != nil {
			return nil, fmt.Errorf("tag %s: %w", tag.Name, err)
		}
	}
	set := fieldSet{line: line, mapping: f.mapping, reader: r}
	if err := f.addFields(&set, r); err != nil {
		return nil, err
	}
	if set.count == 0 {
		return nil, errNoValue
	}
	nanoseconds, err := f.timestamp(r, m)
	if err != nil {
		return nil, fmt.Errorf("time: %w", err)
	}
	return append(strconv.AppendInt(append(set.line, ' '), nanoseconds, 10), '\n'), nil
}

var jsonField, payloadField = mapping.MustParse("json"), mapping.MustParse("payload")

func (f *lineFormat) addFields(set *fieldSet, r *mapping.Reader) error {
	if len(f.fields)+len(f.integers) == 0 {
		v, err := r.Read(jsonField)
		if f.mapping.HasItems() {
			v = r.Item()
		} else if err != nil {
			v, _ = r.Read(payloadField)
		}
		if v.Kind == field.Object {
			return set.addAll("", v)
		}
		return set.addAll("value", v)
	}
	for i, n := range slices.Concat(f.fields, f.integers) {
		v, err := r.Read(n.Field)
		if err != nil {
			return fmt.Errorf("field %s: %w", n.Name, err)
		}
		if n.Field.IsPayload() { // such as 21.5 or true
			if scalar, _ := r.Read(jsonField); scalar.Kind == field.Number || scalar.Kind == field.Bool {
				v = scalar
			}
		}
		if err := set.add(n.Name, v, i >= len(f.fields), n.Field.HasType()); err != nil {
			return err
		}
	}
	return nil
}

func (f *lineFormat) timestamp(r *mapping.Reader, m *target.Message) (int64, error) {
	if f.time.IsReceived() {
		// InfluxDB keeps one point for each series and time, and many messages arrive in one millisecond.
		return m.Received.UnixMilli()*1e6 + int64(m.Number()%1e6), nil
	}
	t, exists, err := r.Time(f.time)
	switch {
	case err != nil:
		return 0, err
	case !exists:
		return 0, fmt.Errorf("the message has no %s", f.time)
	case !time.Unix(0, t.UnixNano()).Equal(t):
		return 0, fmt.Errorf("%s is not a time that InfluxDB can store", t.Format(time.RFC3339))
	}
	return t.UnixNano(), nil
}

// fieldSet appends fields to a line.
type fieldSet struct {
	line    []byte
	count   int
	mapping *mapping.Mapping
	reader  *mapping.Reader
}

// addAll adds all values in v, with their paths as names.
func (s *fieldSet) addAll(name string, v field.Value) error {
	switch {
	case len(name) > maxNameBytes:
		return fmt.Errorf("the payload has a path of more than %d bytes; choose values with fields", maxNameBytes)
	case name == "time": // InfluxDB refuses that name
		name = "payload_time"
		s.reader.Note(target.Note, "the member time of payloads goes to the field payload_time; to make it the time of the point, set time: json.time")
	}
	if v.Kind != field.Object && v.Kind != field.Array {
		return s.add(name, v, false, false)
	}
	for key, member := range v.Members() {
		if name != "" || key == "" {
			key = name + "_" + key
		}
		if err := s.addAll(key, member); err != nil {
			return err
		}
		if s.count > maxFields {
			return fmt.Errorf("the payload has more than %d values; choose some with fields", maxFields)
		}
	}
	return nil
}

func (s *fieldSet) add(name string, v field.Value, isInteger, keepsType bool) error {
	if v.Kind == field.Missing {
		return nil
	}
	// A text stays one, unless its field is an integer or the configuration expects numbers in text.
	if isInteger || s.mapping.Options.DecimalComma && !keepsType {
		if number, err := s.mapping.Number(v); err != nil {
			return fmt.Errorf("field %s: %w", name, err)
		} else if number.Kind == field.Number {
			v = number
		}
	}
	if v.Kind == field.Number && !isInteger && isLargeInteger(v.Text) {
		s.reader.Note(target.Note, "whole numbers above 2^53 are stored as integers, or as strings beyond 64 bits, and not as floats")
	}
	separator := byte(',')
	if s.count++; s.count == 1 {
		separator = ' '
	}
	line, err := appendKey(append(s.line, separator), name)
	if err == nil {
		s.line, err = appendValue(append(line, '='), v, isInteger)
	}
	if err != nil {
		return fmt.Errorf("field %s: %w", name, err)
	}
	return nil
}

var stringEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func appendValue(line []byte, v field.Value, isInteger bool) ([]byte, error) {
	isLarge := v.Kind == field.Number && isLargeInteger(v.Text)
	if isInteger || isLarge {
		if n, ok := v.Int(); ok {
			return append(strconv.AppendInt(line, n, 10), 'i'), nil
		} else if isInteger {
			return nil, fmt.Errorf("%.100q is not an integer of 64 bits", v.Text)
		}
	}
	switch {
	case v.Kind == field.Number && !isLarge:
		if n, _ := strconv.ParseFloat(v.Text, 64); math.IsInf(n, 0) {
			return nil, fmt.Errorf("%.100s is too large for a float", v.Text)
		}
		return append(line, v.Text...), nil
	case v.Kind == field.Bool:
		return append(line, v.Text...), nil
	case !utf8.ValidString(v.Text):
		return nil, errors.New("the value is not UTF-8")
	case strings.ContainsAny(v.Text, "\n\r"): // servers that split at line breaks would read a second point
		return nil, errors.New("the value has a line break, which line protocol cannot express")
	}
	return append(append(append(line, '"'), stringEscaper.Replace(v.Text)...), '"'), nil
}

// isLargeInteger reports whether a JSON number is a whole one above 2^53, where floats lose digits.
func isLargeInteger(number string) bool {
	if strings.ContainsAny(number, ".eE") {
		return false
	}
	n, err := strconv.ParseInt(number, 10, 64)
	return err != nil || n > 1<<53 || n < -1<<53
}

func appendMeasurement(line []byte, name string) ([]byte, error) {
	if name == "" || name[0] == '#' { // a comment
		return nil, fmt.Errorf("%.100q is empty or begins with #", name)
	}
	return appendEscaped(line, name, ", ")
}

// appendKey refuses quotes, because InfluxDB would take the next lines for a part of a string.
func appendKey(line []byte, name string) ([]byte, error) {
	if name == "" || strings.Contains(name, `"`) {
		return nil, fmt.Errorf("the name %.100q is empty or has a quote", name)
	}
	return appendEscaped(line, name, ",= ")
}

// appendEscaped puts a backslash before the special characters. A backslash itself has no escape that all
// servers read alike, so it is refused where it could be taken for one.
func appendEscaped(line []byte, text, special string) ([]byte, error) {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return nil, fmt.Errorf("%.100q has a character that line protocol cannot express", text)
	}
	for i := range len(text) {
		if text[i] == '\\' && (i+1 == len(text) || strings.IndexByte(`,= "\`, text[i+1]) >= 0) {
			return nil, fmt.Errorf("%.100q has a backslash that line protocol cannot express", text)
		}
		if strings.IndexByte(special, text[i]) >= 0 {
			line = append(line, '\\')
		}
		line = append(line, text[i])
	}
	return line, nil
}
