package types

import (
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// Publish is a message. It has either payload or payload_base64, or neither for an empty payload.
type Publish struct {
	// Topic is the Topic Name.
	Topic string `json:"topic"`
	// Payload is the payload as text.
	Payload string `json:"payload,omitempty"`
	// PayloadBase64 is the payload as base64.
	PayloadBase64 []byte `json:"payload_base64,omitempty"`
	// QoS is 1 if it is missing, so that the answer means that the message is stored.
	QoS    *uint8 `json:"qos,omitempty" jsonschema:"enum=0,enum=1,enum=2,default=1"`
	Retain bool   `json:"retain,omitempty"`
}

// Published is the answer to a request to publish.
type Published struct {
	Topic string `json:"topic"`
	// Bytes is the size of the payload.
	Bytes  int   `json:"bytes"`
	QoS    uint8 `json:"qos"`
	Retain bool  `json:"retain"`
}

// RetainedMessage is a retained message with its payload.
//
// It begins with the fields of report.Register, which a list has. This package does not import the cluster for them.
type RetainedMessage struct {
	Topic string `json:"topic"`
	// Bytes is what the message takes: topic, payload and properties.
	Bytes uint64 `json:"bytes"`
	QoS   uint32 `json:"qos"`
	// AgeSeconds is how long ago the message was retained.
	AgeSeconds uint64 `json:"age_seconds"`
	// ExpiresSeconds is what is left of the Message Expiry Interval.
	ExpiresSeconds *uint64 `json:"expires_seconds,omitempty"`
	// Publisher is the client that has published it. It is missing if the message was published over HTTP.
	Publisher string `json:"publisher,omitempty"`
	// Payload is the payload, if it is text.
	Payload string `json:"payload,omitempty"`
	// PayloadBase64 is the payload, if it is not text.
	PayloadBase64 []byte `json:"payload_base64,omitempty"`
	// Sparkplug is the payload as JSON, if it is Sparkplug B.
	Sparkplug string `json:"sparkplug,omitempty"`
	// Readings is present if the request asks for it.
	Readings payload.Summary `json:"readings,omitzero"`
	// Properties: without the Message Expiry Interval, which is in expires_seconds.
	Properties topics.Properties `json:"properties,omitzero"`
}
