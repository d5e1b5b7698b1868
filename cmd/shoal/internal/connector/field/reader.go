package field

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
)

// TimeLayout is RFC 3339 with microseconds. Times are written in UTC.
const TimeLayout = "2006-01-02T15:04:05.000000Z07:00"

// Reader reads the fields of one message. It checks the payload's JSON at most once.
type Reader struct {
	from    target.Source
	message *target.Message

	isChecked bool
	document  string // the payload, if it is JSON
}

// NewReader returns a Reader of m.
func NewReader(from target.Source, m *target.Message) Reader { return Reader{from: from, message: m} }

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

// Read returns the value of a field, which is Missing if the message does not have it. The only
// error is that the field needs JSON, and the payload is something else.
func (r *Reader) Read(f Field) (Value, error) {
	m := r.message
	switch f.source {
	case fromID:
		return Value{Kind: String, Text: r.from.MessageID(m.Seq)}, nil
	case fromReceived:
		return Value{Kind: String, Text: m.Received.UTC().Format(TimeLayout)}, nil
	case fromTopic:
		return Value{Kind: String, Text: m.Topic}, nil
	case fromLevel:
		return level(m.Topic, f.level), nil
	case fromClient:
		return Value{Kind: String, Text: m.Client}, nil
	case fromQoS:
		return Value{Kind: Number, Text: strconv.Itoa(int(m.QoS))}, nil
	case fromRetain:
		return Value{Kind: Bool, Text: strconv.FormatBool(m.Retain)}, nil
	case fromPayload:
		return Value{Kind: Bytes, Text: string(m.Payload)}, nil
	case fromJSON:
		return r.readJSON(f.path)
	case fromProperty:
		for _, p := range m.UserProperties {
			if p.Name == f.path {
				return Value{Kind: String, Text: p.Value}, nil
			}
		}
	case fromProperties:
		return properties(m.UserProperties), nil
	case fromContentType:
		return unlessEmpty(String, m.ContentType), nil
	case fromResponseTopic:
		return unlessEmpty(String, m.ResponseTopic), nil
	case fromCorrelationData:
		return unlessEmpty(Bytes, string(m.CorrelationData)), nil
	}
	return Value{}, nil
}

// Require is Read for a field that the message must have.
func (r *Reader) Require(f Field) (Value, error) {
	v, err := r.Read(f)
	if err == nil && v.Kind == Missing {
		err = fmt.Errorf("the message has no %s", f)
	}
	return v, err
}

func (r *Reader) readJSON(path string) (Value, error) {
	document, ok := r.JSON()
	switch {
	case ok && path == "":
		return fromResult(gjson.Parse(strings.TrimSpace(document))), nil
	case ok:
		return fromResult(gjson.Get(document, path)), nil
	case len(r.message.Payload) == 0:
		return Value{}, errors.New("the payload is not JSON: it is empty")
	case !utf8.Valid(r.message.Payload):
		return Value{}, errors.New("the payload is not JSON: it is not UTF-8")
	}
	return Value{}, fmt.Errorf("the payload is not JSON: %w", json.Unmarshal(r.withoutMark(), new(json.RawMessage)))
}

func level(topic string, n int) Value {
	if n < 0 {
		n += strings.Count(topic, "/") + 2
	}
	for name := range strings.SplitSeq(topic, "/") {
		if n--; n == 0 {
			return Value{Kind: String, Text: name}
		}
	}
	return Value{}
}

// properties returns User Properties as a JSON object. A name that is repeated has a list of values.
func properties(all []target.Property) Value {
	if len(all) == 0 {
		return Value{}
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
	return Value{Kind: Object, Text: string(text)}
}

func unlessEmpty(kind Kind, text string) Value {
	if text == "" {
		return Value{}
	}
	return Value{Kind: kind, Text: text}
}
