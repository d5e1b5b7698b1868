package pubsub

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/ncruces/go-strftime"

	"github.com/shoalmq/shoal/broker/packet"
)

// A format is what -F asks for, in the language of mosquitto_sub. Its parts are printed one
// after the other.
type format []func(b []byte, m *receivedMessage) []byte

// receivedMessage is a message that is being printed.
type receivedMessage struct {
	*packet.Publish
	packet.MessageProperties
	at time.Time
}

// fieldSpec says how wide a part is printed: %-10.20t is aligned left, and has 10 to 20 bytes.
type fieldSpec struct {
	alignLeft, padZeros bool
	width, maxWidth     int // maxWidth is -1 without a limit
}

// parseFormat reads a format. After % comes a part of the message, after @ a part of the time
// as for strftime, and after \ a character.
func parseFormat(text string) (format, error) {
	var f format
	for i := 0; i < len(text); {
		begin, end := i, i+1
		if c := text[i]; c != '%' && c != '@' && c != '\\' {
			for end < len(text) && strings.IndexByte(`%@\`, text[end]) < 0 {
				end++
			}
			f = f.literal(text[begin:end])
			i = end
			continue
		}
		var width fieldSpec
		if text[i] == '%' {
			width, end = parseField(text, end)
		}
		if end == len(text) {
			return nil, fmt.Errorf("-F: %q has no letter after it", text[begin:])
		}
		part, err := parsePart(text[i], text[end], width)
		if err != nil {
			return nil, fmt.Errorf("-F: %q %w", text[begin:end+1], err)
		}
		f = append(f, part)
		i = end + 1
	}
	return f, nil
}

func (f format) literal(text string) format {
	return append(f, func(b []byte, _ *receivedMessage) []byte { return append(b, text...) })
}

// parseField reads flags, width and limit from text[at:]. It returns where they end.
func parseField(text string, at int) (f fieldSpec, end int) {
	flag := func(c byte) bool {
		found := at < len(text) && text[at] == c
		if found {
			at++
		}
		return found
	}
	number := func() (n int) {
		for ; at < len(text) && '0' <= text[at] && text[at] <= '9'; at++ {
			n = min(10*n+int(text[at]-'0'), 1<<20)
		}
		return n
	}
	f.alignLeft, f.padZeros = flag('-'), flag('0')
	f.width, f.maxWidth = number(), -1
	if flag('.') {
		f.maxWidth = number()
	}
	return f, at
}

// append appends text as wide as the field. fill is the padding on the left.
func (f fieldSpec) append(b []byte, text string, fill byte) []byte {
	if f.maxWidth >= 0 && len(text) > f.maxWidth {
		text = text[:f.maxWidth]
	}
	more := max(f.width-len(text), 0)
	if f.alignLeft {
		return append(append(b, text...), strings.Repeat(" ", more)...)
	}
	return append(append(b, strings.Repeat(string(fill), more)...), text...)
}

// text appends text, which is never padded with zeros.
func (f fieldSpec) text(b []byte, text string) []byte { return f.append(b, text, ' ') }

// number appends a number. If isSet is false, it appends only padding.
func (f fieldSpec) number(b []byte, isSet bool, n uint32) []byte {
	f.maxWidth = -1
	text := ""
	if isSet {
		text = strconv.FormatUint(uint64(n), 10)
	}
	return f.append(b, text, f.padByte())
}

// payload appends a payload, which is also cut at the width. Each of its bytes has size letters.
func (f fieldSpec) payload(b []byte, text string, size int) []byte {
	if f.maxWidth = -1; f.width > 0 {
		f.maxWidth = f.width - f.width%size
	}
	return f.append(b, text, f.padByte())
}

func (f fieldSpec) padByte() byte {
	if f.padZeros {
		return '0'
	}
	return ' '
}

// messageParts print the parts of a message, by their letters.
var messageParts = map[byte]func(b []byte, f fieldSpec, m *receivedMessage) []byte{
	'%': func(b []byte, _ fieldSpec, _ *receivedMessage) []byte { return append(b, '%') },
	'A': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.number(b, m.HasAlias, uint32(m.TopicAlias))
	},
	'C': func(b []byte, f fieldSpec, m *receivedMessage) []byte { return f.text(b, m.ContentType) },
	'D': func(b []byte, _ fieldSpec, m *receivedMessage) []byte { return append(b, m.CorrelationData...) },
	'E': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.number(b, m.HasExpiry, m.MessageExpiry)
	},
	'F': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.number(b, m.HasPayloadFormat, uint32(m.PayloadFormat))
	},
	'I': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.text(b, m.at.Format("2006-01-02T15:04:05-0700"))
	},
	'J': func(b []byte, _ fieldSpec, m *receivedMessage) []byte { return m.appendJSON(b, json.Valid(m.Payload)) },
	'P': func(b []byte, _ fieldSpec, m *receivedMessage) []byte { return m.appendUserProperties(b) },
	'R': func(b []byte, f fieldSpec, m *receivedMessage) []byte { return f.text(b, m.ResponseTopic) },
	'S': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.number(b, m.subscriptionID() > 0, m.subscriptionID())
	},
	'U': func(b []byte, _ fieldSpec, m *receivedMessage) []byte {
		return fmt.Appendf(b, "%d.%09d", m.at.Unix(), m.at.Nanosecond())
	},
	'X': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.payload(b, strings.ToUpper(hex.EncodeToString(m.Payload)), 2)
	},
	'j': func(b []byte, _ fieldSpec, m *receivedMessage) []byte { return m.appendJSON(b, false) },
	'l': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.number(b, true, uint32(len(m.Payload)))
	},
	'm': func(b []byte, f fieldSpec, m *receivedMessage) []byte { return f.number(b, true, uint32(m.PacketID)) },
	'p': func(b []byte, f fieldSpec, m *receivedMessage) []byte { return f.payload(b, string(m.Payload), 1) },
	'q': func(b []byte, _ fieldSpec, m *receivedMessage) []byte { return append(b, '0'+byte(m.QoS)) },
	'r': func(b []byte, _ fieldSpec, m *receivedMessage) []byte {
		return strconv.AppendInt(b, int64(bit(m.Retain)), 10)
	},
	't': func(b []byte, f fieldSpec, m *receivedMessage) []byte { return f.text(b, string(m.Topic)) },
	'x': func(b []byte, f fieldSpec, m *receivedMessage) []byte {
		return f.payload(b, hex.EncodeToString(m.Payload), 2)
	},
}

// bit returns 0 or 1.
func bit(on bool) int {
	if on {
		return 1
	}
	return 0
}

// subscriptionID returns the first Subscription Identifier, 0 for none.
func (m *receivedMessage) subscriptionID() uint32 {
	if len(m.SubscriptionIDs) == 0 {
		return 0
	}
	return m.SubscriptionIDs[0]
}

func (m *receivedMessage) appendUserProperties(b []byte) []byte {
	for i, u := range m.UserProperties {
		if i > 0 {
			b = append(b, ' ')
		}
		b = append(append(append(b, u.Key...), ':'), u.Value...)
	}
	return b
}

// escapes are the characters after a backslash.
var escapes = map[byte]string{'\\': `\`, '0': "\x00", 'a': "\a", 'e': "\x1b", 'n': "\n", 'r': "\r", 't': "\t", 'v': "\v"}

// timeLetters are the letters of C's strftime, and N for nanoseconds. The library would print an unknown one as it is.
const timeLetters = "aAbBcCdDeFgGhHIjklmMnNpPrRsStTuUVwWxXyYzZ"

// parsePart returns the part for a letter after %, @ or \.
func parsePart(kind, letter byte, f fieldSpec) (func(b []byte, m *receivedMessage) []byte, error) {
	switch kind {
	case '%':
		if part := messageParts[letter]; part != nil {
			return func(b []byte, m *receivedMessage) []byte { return part(b, f, m) }, nil
		}
		return nil, errors.New("is not a message field: the letters are ACDEFIJPRSUXjlmpqrtx, and %% is a percent sign")
	case '@':
		if letter == '@' {
			return func(b []byte, _ *receivedMessage) []byte { return append(b, '@') }, nil
		}
		if strings.IndexByte(timeLetters, letter) >= 0 {
			directive := "%" + string(letter)
			return func(b []byte, m *receivedMessage) []byte { return strftime.AppendFormat(b, directive, m.at) }, nil
		}
		return nil, errors.New("is not a time field: the letters are those of strftime, and @@ is an at sign")
	}
	char, ok := escapes[letter]
	if !ok {
		return nil, errors.New(`is not an escape sequence: want one of \\ \0 \a \e \n \r \t \v`)
	}
	return func(b []byte, _ *receivedMessage) []byte { return append(b, char...) }, nil
}

// jsonMessage is what %j and %J print.
type jsonMessage struct {
	Time       string          `json:"tst"`
	Topic      string          `json:"topic"`
	QoS        packet.QoS      `json:"qos"`
	Retain     int             `json:"retain"`
	Length     int             `json:"payloadlen"`
	ID         uint16          `json:"mid,omitempty"`
	Properties *jsonProperties `json:"properties,omitempty"`
	Payload    any             `json:"payload"`
}

type jsonProperties struct {
	PayloadFormat   *byte             `json:"payload-format-indicator,omitempty"`
	MessageExpiry   *uint32           `json:"message-expiry-interval,omitempty"`
	ContentType     *string           `json:"content-type,omitempty"`
	ResponseTopic   string            `json:"response-topic,omitempty"`
	CorrelationData string            `json:"correlation-data,omitempty"`
	SubscriptionID  uint32            `json:"subscription-identifier,omitempty"`
	TopicAlias      uint16            `json:"topic-alias,omitempty"`
	UserProperties  map[string]string `json:"user-properties,omitempty"`
}

// appendJSON appends the message as JSON. raw inserts the payload, which must be JSON, as it is;
// otherwise it is a string.
func (m *receivedMessage) appendJSON(b []byte, raw bool) []byte {
	line := jsonMessage{
		Time: m.at.Format("2006-01-02T15:04:05.000000-0700"), Topic: string(m.Topic), QoS: m.QoS, Retain: bit(m.Retain),
		Length: len(m.Payload), ID: m.PacketID, Properties: m.jsonProperties(),
	}
	switch {
	case raw:
		line.Payload = json.RawMessage(m.Payload)
	case len(m.Payload) > 0:
		line.Payload = string(m.Payload)
	}
	return appendJSONValue(b, line)
}

// appendJSONValue appends a value, which must be one that JSON has. Text that is not valid UTF-8
// loses the invalid characters.
func appendJSONValue(b []byte, v any) []byte {
	out := bytes.NewBuffer(b)
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v)
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}

// jsonProperties returns nil if there are none.
func (m *receivedMessage) jsonProperties() *jsonProperties {
	if len(m.Forward) == 0 && !m.HasExpiry && !m.HasAlias && m.subscriptionID() == 0 {
		return nil
	}
	p := jsonProperties{
		ResponseTopic: m.ResponseTopic, CorrelationData: string(m.CorrelationData), SubscriptionID: m.subscriptionID(), TopicAlias: m.TopicAlias,
	}
	if m.HasPayloadFormat {
		p.PayloadFormat = &m.PayloadFormat
	}
	if m.HasContentType {
		p.ContentType = &m.ContentType
	}
	if m.HasExpiry {
		p.MessageExpiry = &m.MessageExpiry
	}
	for _, u := range m.UserProperties {
		if p.UserProperties == nil {
			p.UserProperties = map[string]string{}
		}
		p.UserProperties[u.Key] = u.Value
	}
	return &p
}
