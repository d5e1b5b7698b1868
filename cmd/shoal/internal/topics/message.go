package topics

import (
	"time"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Message is a published message.
type Message struct {
	// Time is when the node got it.
	Time time.Time `json:"time"`
	Node string    `json:"node"`
	// Publisher is a Client Identifier. It is missing if the message was published over HTTP.
	Publisher string `json:"publisher,omitempty"`
	QoS       uint8  `json:"qos"`
	Retain    bool   `json:"retain,omitempty"`
	// Bytes is the size of the whole payload.
	Bytes   int    `json:"bytes"`
	Payload []byte `json:"payload_base64,omitempty"`
	// Sparkplug is the payload as JSON, if it is Sparkplug B.
	//
	// The HTTP API sets it.
	Sparkplug string `json:"sparkplug,omitempty"`
	// Readings is present if the request asks for it.
	//
	// The HTTP API sets it.
	Readings payload.Summary `json:"readings,omitzero"`
	// Truncated means that the end of the payload, the properties or the publisher were not kept.
	Truncated  bool       `json:"truncated,omitempty"`
	Properties Properties `json:"properties,omitzero"`
}

// Properties are the MQTT 5 properties of a message.
type Properties struct {
	PayloadFormat   *uint8         `json:"payload_format,omitempty"`
	ExpirySeconds   *uint32        `json:"expiry_seconds,omitempty"`
	ContentType     string         `json:"content_type,omitempty"`
	ResponseTopic   string         `json:"response_topic,omitempty"`
	CorrelationData []byte         `json:"correlation_data_base64,omitempty"`
	User            []UserProperty `json:"user,omitempty"`
}

// UserProperty is a User Property.
//
// A message may have several with the same name.
type UserProperty struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// ParseProperties decodes the properties of a shoalpb.Message. The result aliases block.
func ParseProperties(block []byte) Properties {
	f, _ := packet.ParseForward(block) // the broker has checked it
	p := Properties{ContentType: f.ContentType, ResponseTopic: f.ResponseTopic, CorrelationData: f.CorrelationData}
	if f.HasPayloadFormat {
		p.PayloadFormat = &f.PayloadFormat
	}
	for _, u := range f.UserProperties {
		p.User = append(p.User, UserProperty{u.Key, u.Value})
	}
	return p
}

// Unmount gives the Response Topic the name that a tenant's subscribers get.
func (p *Properties) Unmount(ns *topic.Namespace) {
	if own, ok := ns.Unmount(p.ResponseTopic); ok {
		p.ResponseTopic = own
	}
}

// record is a message in a Tap, in a form that can be overwritten without allocating.
type record struct {
	at   time.Duration // since the start of the watch; 0 for no message
	data []byte        // the publisher, the properties and the payload

	publisherEnd, propertiesEnd  uint32 // offsets in data
	payloadBytes, expirySeconds  uint32
	qos                          uint8
	retain, hasExpiry, truncated bool
}

// sizeOf returns how many bytes of data a whole message takes.
func sizeOf(m *shoalpb.Message) int { return len(m.Publisher) + len(m.Properties) + len(m.Payload) }

// set copies as much of m as fits into the capacity of r.data.
func (r *record) set(m *shoalpb.Message, at time.Duration) {
	data, room := r.data[:0], cap(r.data)
	*r = record{at: at, payloadBytes: uint32(len(m.Payload)), qos: uint8(m.Qos), retain: m.Retain, truncated: sizeOf(m) > room}
	if m.ExpiryMs != nil {
		r.hasExpiry, r.expirySeconds = true, message.ExpirySeconds(time.Duration(*m.ExpiryMs)*time.Millisecond)
	}
	if r.truncated {
		room /= 2 // the other half is for the payload
	}
	if len(m.Publisher) <= room {
		data = append(data, m.Publisher...)
	}
	r.publisherEnd = uint32(len(data))
	if len(data)+len(m.Properties) <= room {
		data = append(data, m.Properties...)
	}
	r.propertiesEnd = uint32(len(data))
	r.data = append(data, m.Payload[:min(len(m.Payload), cap(data)-len(data))]...)
}

// toMessage returns the message. It aliases r.data.
func (r *record) toMessage(node string, start time.Time) Message {
	m := Message{
		Time: start.Add(r.at).Round(0), Node: node, Publisher: string(r.data[:r.publisherEnd]), QoS: r.qos, Retain: r.retain,
		Bytes: int(r.payloadBytes), Payload: r.data[r.propertiesEnd:], Truncated: r.truncated,
		Properties: ParseProperties(r.data[r.publisherEnd:r.propertiesEnd]),
	}
	if seconds := r.expirySeconds; r.hasExpiry {
		m.Properties.ExpirySeconds = &seconds
	}
	return m
}

// previewBytes is how much of a payload a row of the tree gets. Values often follow a time and identifiers.
const previewBytes = 512

func (r *record) preview() string { return Preview(r.data[r.propertiesEnd:], int(r.payloadBytes)) }

// Preview returns the beginning of a payload, or "" if that is not text. start may have fewer bytes than the payload.
func Preview(start []byte, payloadBytes int) string {
	start = start[:min(len(start), previewBytes)]
	if len(start) == payloadBytes {
		if !utf8.Valid(start) {
			return ""
		}
		return string(start)
	}
	for cut := range min(utf8.UTFMax, len(start)) { // the end may lie within a character
		if text := start[:len(start)-cut]; utf8.Valid(text) {
			return string(text) + "…"
		}
	}
	return ""
}
