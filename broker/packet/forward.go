package packet

import "bytes"

// A Forward block holds the properties of an Application Message that a broker must forward
// unchanged, in the wire format of MQTT 5 without a length: Payload Format Indicator, Content
// Type, Response Topic, Correlation Data and User Properties, in the order received
// ([MQTT-3.3.2-4], [MQTT-3.3.2-15] to [MQTT-3.3.2-20]). The block of a decoded packet is
// valid.

// forwardBuilder collects a Forward block from the properties of a message. If the properties to
// forward are adjacent, the block aliases the packet. Otherwise it is copied to scratch.
type forwardBuilder struct {
	block   []byte
	scratch []byte
	end     int // end of the block within the properties, 0 if it was copied
}

// add checks the current property, which must be one to forward, and adds it to the block.
func (f *forwardBuilder) add(r *reader) {
	ps := &r.ps
	switch {
	case ps.id == propPayloadFormat && ps.num > 1:
		r.malformed("payload format indicator is neither 0 nor 1")
	case ps.id == propResponseTopic && len(ps.data) == 0:
		r.protocolError("response topic is empty") // [MQTT-4.7.3-1]
	case ps.id == propResponseTopic && bytes.ContainsAny(ps.data, "+#"):
		r.protocolError("response topic has wildcards") // [MQTT-3.3.2-14]
	}
	switch {
	case len(f.block) == 0:
		f.block = ps.block[ps.start:ps.stop:ps.stop]
		f.end = ps.stop
	case f.end == ps.start && f.end > 0:
		f.block = ps.block[ps.start-len(f.block) : ps.stop : ps.stop]
		f.end = ps.stop
	default:
		if f.end > 0 {
			f.scratch = append(f.scratch[:0], f.block...)
			f.end = 0
		}
		f.scratch = append(f.scratch, ps.block[ps.start:ps.stop]...)
		f.block = f.scratch
	}
}

// MessageProperties are the decoded properties of a Forward block.
type MessageProperties struct {
	// HasPayloadFormat and HasContentType distinguish an absent property from one that is 0
	// or empty.
	HasPayloadFormat bool
	PayloadFormat    byte // 1: the payload is UTF-8
	HasContentType   bool
	ContentType      string
	ResponseTopic    string // empty: none
	CorrelationData  []byte // nil: none
	UserProperties   []UserProperty
}

// ParseForward decodes a Forward block. It returns an *Error if the block is invalid, which
// cannot happen for a decoded packet. CorrelationData aliases the block.
func ParseForward(block []byte) (MessageProperties, error) {
	var m MessageProperties
	var f forwardBuilder
	r := reader{rest: block, packet: TypePublish, ps: properties{in: TypePublish, block: block}}
	for r.next() {
		switch r.ps.id {
		case propPayloadFormat:
			m.HasPayloadFormat, m.PayloadFormat = true, byte(r.ps.num)
		case propContentType:
			m.HasContentType, m.ContentType = true, string(r.ps.data)
		case propResponseTopic:
			m.ResponseTopic = string(r.ps.data)
		case propCorrelationData:
			m.CorrelationData = r.ps.data
		case propUserProperty:
			m.UserProperties = append(m.UserProperties, r.ps.pair())
		default:
			r.protocolError(propertyTable[r.ps.id].name + " is not forwarded")
		}
		f.add(&r)
	}
	return m, r.firstError()
}

// FindUserProperty returns the value of the first User Property with this name in a Forward
// block, nil if there is none. The value aliases the block.
func FindUserProperty(block []byte, name string) []byte {
	r := reader{rest: block, packet: TypePublish, ps: properties{in: TypePublish, block: block}}
	for r.next() {
		if r.ps.id == propUserProperty && string(r.ps.key) == name {
			return r.ps.data
		}
	}
	return nil
}

// ResponseTopic returns the Response Topic of a Forward block, nil if there is none. It aliases the block.
func ResponseTopic(block []byte) []byte {
	if len(block) == 0 {
		return nil
	}
	return findResponseTopic(block).data
}

// IsRequestOrResponse reports whether a Forward block has a Response Topic or Correlation Data (MQTT 5 §4.10).
func IsRequestOrResponse(block []byte) bool {
	if len(block) == 0 {
		return false
	}
	r := reader{rest: block, packet: TypePublish, ps: properties{in: TypePublish, block: block}}
	for r.next() {
		if r.ps.id == propResponseTopic || r.ps.id == propCorrelationData {
			return true
		}
	}
	return false
}

// WithResponseTopic returns a copy of a Forward block with another Response Topic. The block must have one.
func WithResponseTopic(block []byte, name string) []byte {
	old := findResponseTopic(block)
	out := append(make([]byte, 0, len(block)+len(name)), block[:old.start]...)
	return append(appendTextProperty(out, propResponseTopic, name), block[old.stop:]...)
}

func findResponseTopic(block []byte) properties {
	r := reader{rest: block, packet: TypePublish, ps: properties{in: TypePublish, block: block}}
	for r.next() {
		if r.ps.id == propResponseTopic {
			return r.ps
		}
	}
	return properties{}
}

// EachText calls f with each string in a Forward block and the name of its property, until f returns false.
func EachText(block []byte, f func(property string, text []byte) bool) {
	r := reader{rest: block, packet: TypePublish, ps: properties{in: TypePublish, block: block}}
	for more := true; more && r.next(); {
		switch name := propertyTable[r.ps.id].name; r.ps.id {
		case propUserProperty:
			more = f(name, r.ps.key) && f(name, r.ps.data)
		case propContentType, propResponseTopic:
			more = f(name, r.ps.data)
		}
	}
}

// AppendForward appends the properties as a Forward block for ParseForward.
func (m *MessageProperties) AppendForward(dst []byte) []byte {
	if m.HasPayloadFormat {
		dst = appendByteProperty(dst, propPayloadFormat, m.PayloadFormat)
	}
	if m.HasContentType {
		dst = appendText(append(dst, byte(propContentType)), m.ContentType)
	}
	dst = appendTextProperty(dst, propResponseTopic, m.ResponseTopic)
	dst = appendBinaryProperty(dst, propCorrelationData, m.CorrelationData)
	return appendUserProperties(dst, m.UserProperties)
}
