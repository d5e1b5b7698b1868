package webhook

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// format turns messages into requests.
type format interface {
	// encode returns the message's part of a body, or why the format cannot express it.
	encode(from target.Source, m *target.Message) ([]byte, error)
	request(parts []part) (http.Header, []byte)
}

// part is a message with the result of encode.
type part struct {
	message *target.Message
	text    []byte
}

func join(parts []part, separator string) []byte {
	texts := make([][]byte, len(parts))
	for i, p := range parts {
		texts[i] = p.text
	}
	return bytes.Join(texts, []byte(separator))
}

// jsonFormat sends an object for each message, or for each of its items.
type jsonFormat struct {
	mapping *mapping.Mapping
	fields  []mapping.Named
	isList  bool
}

type jsonMessage struct {
	ID              string          `json:"id"`
	Time            string          `json:"time"`
	Topic           string          `json:"topic"`
	Client          string          `json:"client"`
	QoS             uint8           `json:"qos"`
	Retain          bool            `json:"retain"`
	Payload         *string         `json:"payload,omitempty"`
	PayloadBase64   []byte          `json:"payload_base64,omitempty"`
	JSON            json.RawMessage `json:"json,omitempty"`
	Item            json.RawMessage `json:"item,omitempty"`
	Fields          json.RawMessage `json:"fields,omitempty"`
	Properties      json.RawMessage `json:"properties,omitempty"`
	ContentType     string          `json:"content_type,omitempty"`
	ResponseTopic   string          `json:"response_topic,omitempty"`
	CorrelationData []byte          `json:"correlation_data_base64,omitempty"`
}

// maxDepth keeps a payload from exceeding the limits of the receiver's parser, which begin at 64.
const maxDepth = 32

var propertiesField = mapping.MustParse("properties")

func (f jsonFormat) encode(from target.Source, m *target.Message) (text []byte, err error) {
	reader := f.mapping.NewReader(from, m)
	for reader.Next() {
		object, err := f.object(&reader, m)
		if text == nil {
			text = object
		} else {
			text = append(append(text, ",\n"...), object...)
		}
		reader.Count(len(object))
		reader.Fail(err)
	}
	return text, reader.Err()
}

func (f jsonFormat) object(reader *mapping.Reader, m *target.Message) (text []byte, err error) {
	j := jsonMessage{
		ID: reader.ID(), Time: m.Received.UTC().Format(mapping.TimeLayout), Topic: m.Topic, Client: m.Client, QoS: m.QoS, Retain: m.Retain,
		ContentType: m.ContentType, ResponseTopic: m.ResponseTopic, CorrelationData: m.CorrelationData,
	}
	switch {
	case f.mapping.HasItems():
		j.Item = json.RawMessage(reader.Item().JSON())
	case utf8.Valid(m.Payload):
		j.Payload = new(string(m.Payload))
		if document, ok := reader.JSON(); ok && depth(document) <= maxDepth {
			j.JSON = json.RawMessage(document)
		}
	default:
		j.PayloadBase64 = m.Payload
	}
	if len(f.fields) > 0 {
		if j.Fields, err = reader.Object(f.fields); err != nil {
			return nil, fmt.Errorf("fields: %w", err)
		}
	}
	if max(depth(string(j.Item)), depth(string(j.Fields))) > maxDepth {
		return nil, fmt.Errorf("a value has more than %d levels", maxDepth)
	}
	properties, _ := reader.Read(propertiesField) // only JSON paths can fail
	j.Properties = json.RawMessage(properties.Text)
	return json.Marshal(j)
}

// depth returns how deeply a valid JSON document is nested.
func depth(document string) (deepest int) {
	level, isInString := 0, false
	for i := 0; i < len(document); i++ {
		switch c := document[i]; {
		case c == '\\':
			i++
		case c == '"':
			isInString = !isInString
		case isInString:
		case c == '[' || c == '{':
			level++
			deepest = max(deepest, level)
		case c == ']' || c == '}':
			level--
		}
	}
	return deepest
}

func (f jsonFormat) request(parts []part) (http.Header, []byte) {
	headers := http.Header{"Content-Type": {"application/json"}}
	if f.isList {
		return headers, slices.Concat([]byte("["), join(parts, ","), []byte("]"))
	}
	return headers, parts[0].text
}

// rawFormat sends the payload as the body, and the rest in headers.
//
// A publisher must not be able to cause an answer that makes the connector wait for ever. So its
// Content Type does not become the request's (415), and long headers are rejected (431).
type rawFormat struct{}

// maxHeaderBytes leaves room for other headers within the 8 KiB that many servers allow.
const maxHeaderBytes = 6000

func (rawFormat) encode(_ target.Source, m *target.Message) ([]byte, error) {
	if n := len(escape(m.Topic)) + len(escape(m.Client)) + len(escape(m.ContentType)); n > maxHeaderBytes {
		return nil, fmt.Errorf("topic, Client Identifier and Content Type need %d bytes of headers, and %d are allowed; use the format json", n, maxHeaderBytes)
	}
	return m.Payload, nil
}

func (rawFormat) request(parts []part) (http.Header, []byte) {
	m := parts[0].message
	headers := http.Header{
		"Content-Type": {"application/octet-stream"},
		"Mqtt-Topic":   {escape(m.Topic)},
		"Mqtt-Client":  {escape(m.Client)},
		"Mqtt-Qos":     {strconv.Itoa(int(m.QoS))},
		"Mqtt-Retain":  {strconv.FormatBool(m.Retain)},
		"Mqtt-Time":    {m.Received.UTC().Format(mapping.TimeLayout)},
	}
	if m.ContentType != "" {
		headers.Set("Mqtt-Content-Type", escape(m.ContentType))
	}
	return headers, parts[0].text
}

// escape percent-encodes a text for a header, except for its slashes.
func escape(text string) string { return strings.ReplaceAll(url.PathEscape(text), "%2F", "/") }
