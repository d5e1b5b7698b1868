package mapping

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

// TimeLayout is RFC 3339 with microseconds. Times are written in UTC.
const TimeLayout = "2006-01-02T15:04:05.000000Z07:00"

// Reader reads the fields of one message. It checks the payload's JSON at most once.
type Reader struct {
	mapping *Mapping
	from    target.Source
	message *target.Message

	isChecked bool
	document  string // the payload, if it is JSON

	items     []item
	row       int // counts from 1
	rowsBytes int
	// overheadBytes is the memory that the rows take besides.
	overheadBytes int
	// found has the results of paths in the document, so that a long list is not searched again for each item.
	found map[string]gjson.Result
	err   error
}

// NewReader returns a Reader of message. Call Next before each row.
func (m *Mapping) NewReader(from target.Source, message *target.Message) Reader {
	return Reader{mapping: m, from: from, message: message}
}

// JSON returns the payload without a byte order mark, and whether it is JSON.
func (r *Reader) JSON() (string, bool) {
	if !r.isChecked {
		r.isChecked = true
		// json.Valid also limits the depth, which gjson does not.
		if text := r.withoutMark(); json.Valid(text) && utf8.Valid(text) {
			r.document = string(text)
		}
	}
	return r.document, r.document != ""
}

func (r *Reader) withoutMark() []byte { return bytes.TrimPrefix(r.message.Payload, []byte("\ufeff")) }

// Read returns the value of a field, which is Missing if the message does not have it. It fails if the field needs
// JSON and the payload is something else, or if a number or a time is ambiguous.
func (r *Reader) Read(f Field) (field.Value, error) {
	v, exists, err := r.find(f)
	if err != nil {
		return v, err
	}
	f.presence.note(r.message.Seq, exists)
	r.Count(len(v.Text) / 16) // work is limited too, also for values that a conversion drops
	if f.IsReceived() {
		return v, nil
	}
	return r.convert(v, f.conversion)
}

// Require is Read for a field that the message must have.
func (r *Reader) Require(f Field) (field.Value, error) {
	v, err := r.Read(f)
	if err == nil && v.Kind == field.Missing {
		err = fmt.Errorf("the message has no %s", f)
	}
	return v, err
}

// Object returns fields as a JSON object. Bytes that are not UTF-8 are in base64.
func (r *Reader) Object(fields []Named) ([]byte, error) {
	object := make(map[string]any, len(fields))
	for _, n := range fields {
		switch v, err := r.Read(n.Field); {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", n.Name, err)
		case v.Kind == field.Bytes && !utf8.ValidString(v.Text):
			object[n.Name] = []byte(v.Text)
		case v.Kind == field.Bytes:
			object[n.Name] = v.Text
		default:
			object[n.Name] = json.RawMessage(v.JSON())
		}
	}
	return json.Marshal(object)
}

// ID returns the identifier of the row, which is the same in every attempt to write it.
func (r *Reader) ID() string {
	if r.mapping.HasItems() {
		return r.message.ID(r.from) + "-" + strconv.Itoa(r.row-1)
	}
	return r.message.ID(r.from)
}

// Item returns the item of the row. The Mapping must have items.
func (r *Reader) Item() field.Value { return r.items[r.row-1].value }

// find returns a field before its conversion. JSON's null exists, although it is Missing.
func (r *Reader) find(f Field) (v field.Value, exists bool, err error) {
	var result gjson.Result
	switch {
	case f.source == fromJSON:
		result, err = r.findInJSON(f.path)
	case f.source == fromItem && f.path == "":
		return r.Item(), true, nil
	case f.source == fromItem:
		if v = r.Item(); v.Kind == field.Object || v.Kind == field.Array {
			result = gjson.Get(v.Text, f.path)
		}
	case f.source == fromTemplate:
		text, lacking, err := f.template.expand(r)
		if err != nil || lacking != nil {
			return field.Value{}, false, err
		}
		return field.Value{Kind: field.String, Text: text}, true, nil
	default:
		v = r.attribute(f)
		return v, v.Kind != field.Missing, nil
	}
	return field.FromJSON(result), result.Exists(), err
}

// attribute returns a field that needs no JSON.
func (r *Reader) attribute(f Field) field.Value {
	m := r.message
	switch f.source {
	case fromID:
		return field.Value{Kind: field.String, Text: r.ID()}
	case fromReceived:
		return field.Value{Kind: field.String, Text: m.Received.UTC().Format(TimeLayout)}
	case fromTopic:
		return field.Value{Kind: field.String, Text: m.Topic}
	case fromLevel:
		return level(m.Topic, f.level)
	case fromClient:
		return field.Value{Kind: field.String, Text: m.Client}
	case fromUser:
		return unlessEmpty(field.String, m.User)
	case fromQoS:
		return field.Value{Kind: field.Number, Text: strconv.Itoa(int(m.QoS))}
	case fromRetain:
		return field.Value{Kind: field.Bool, Text: strconv.FormatBool(m.Retain)}
	case fromPayload:
		return field.Value{Kind: field.Bytes, Text: string(m.Payload)}
	case fromItemKey:
		return field.Value{Kind: field.String, Text: r.items[r.row-1].key}
	case fromConstant:
		return field.Value{Kind: field.String, Text: f.path}
	case fromProperty:
		for _, p := range m.UserProperties {
			if p.Name == f.path {
				return field.Value{Kind: field.String, Text: p.Value}
			}
		}
	case fromProperties:
		return properties(m.UserProperties)
	case fromContentType:
		return unlessEmpty(field.String, m.ContentType)
	case fromResponseTopic:
		return unlessEmpty(field.String, m.ResponseTopic)
	case fromCorrelationData:
		return unlessEmpty(field.Bytes, string(m.CorrelationData))
	}
	return field.Value{}
}

func (r *Reader) findInJSON(path string) (gjson.Result, error) {
	result, isKnown := r.found[path]
	switch document, ok := r.JSON(); {
	case isKnown:
		return result, nil
	case ok && path == "":
		result = gjson.Parse(strings.TrimSpace(document))
	case ok:
		result = gjson.Get(document, path)
	case len(r.message.Payload) == 0:
		return result, errors.New("the payload is not JSON: it is empty")
	case !utf8.Valid(r.message.Payload):
		return result, errors.New("the payload is not JSON: it is not UTF-8")
	default:
		return result, fmt.Errorf("the payload is not JSON: %w", json.Unmarshal(r.withoutMark(), new(json.RawMessage)))
	}
	if len(r.items) > 4 {
		if r.found == nil {
			r.found = map[string]gjson.Result{}
		}
		r.found[path] = result
	}
	return result, nil
}

func level(topic string, n int) field.Value {
	if n < 0 {
		n += strings.Count(topic, "/") + 2
	}
	for name := range strings.SplitSeq(topic, "/") {
		if n--; n == 0 {
			return field.Value{Kind: field.String, Text: name}
		}
	}
	return field.Value{}
}

// properties returns User Properties as a JSON object. A name that is repeated has a list of values.
func properties(all []target.Property) field.Value {
	if len(all) == 0 {
		return field.Value{}
	}
	object := make(map[string]any, len(all))
	for _, p := range all {
		switch earlier := object[p.Name].(type) {
		case string:
			object[p.Name] = []string{earlier, p.Value}
		case []string:
			object[p.Name] = append(earlier, p.Value)
		default:
			object[p.Name] = p.Value
		}
	}
	text, _ := json.Marshal(object) // cannot fail for strings
	return field.Value{Kind: field.Object, Text: string(text)}
}

func unlessEmpty(kind field.Kind, text string) field.Value {
	if text == "" {
		return field.Value{}
	}
	return field.Value{Kind: kind, Text: text}
}
