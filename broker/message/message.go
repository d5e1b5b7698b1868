// Package message converts between PUBLISH packets and shoalpb.Message, the form in which Shoal routes and stores a
// message, whichever version of MQTT brought it. The broker and bridges use it. Fanout encodes a QoS 0 message once for
// many subscribers.
package message

import (
	"bytes"
	"slices"
	"strconv"
	"time"
	"unsafe"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Fill sets m to the message of a PUBLISH. m aliases the packet's payload and properties.
func Fill(m *shoalpb.Message, p *packet.Publish, name, publisher string) {
	m.Topic, m.Payload, m.Properties = name, p.Payload, p.Forward
	m.Qos, m.Retain, m.Publisher = uint32(p.QoS), p.Retain, publisher
	m.ExpiryMs, m.PublishedUs, m.User = nil, 0, ""
	if p.HasExpiry {
		m.ExpiryMs = ExpiryMillis(p.MessageExpiry)
	}
}

// ExpiryMillis converts a Message Expiry Interval to the form in messages.
func ExpiryMillis(seconds uint32) *uint64 {
	ms := uint64(seconds) * 1000
	return &ms
}

// FillPublish sets the fields of p that are the same for all subscribers. p aliases m, so it
// must not be used longer than m.
func FillPublish(p *packet.Publish, m *shoalpb.Message) {
	// p.Topic is only read. A copy would allocate: FillPublish and Append then take 137 ns instead of
	// 47 in a loop, for a topic of 37 bytes. A whole message of QoS 1 takes about 1 µs.
	p.Topic = unsafe.Slice(unsafe.StringData(m.Topic), len(m.Topic))
	p.Payload, p.Forward = m.Payload, m.Properties
	if m.History != nil {
		addOrigin(p, m)
	}
	if m.ExpiryMs != nil {
		p.HasExpiry = true
		p.MessageExpiry = ExpirySeconds(time.Duration(*m.ExpiryMs) * time.Millisecond)
	}
}

// addOrigin tells the client where in a history a message is.
func addOrigin(p *packet.Publish, m *shoalpb.Message) {
	if m.History.Prefix != "" {
		p.Topic = []byte(m.History.Prefix + m.Topic)
	}
	origin := packet.MessageProperties{UserProperties: []packet.UserProperty{
		{Key: history.TimeProperty, Value: time.UnixMicro(int64(m.ReceivedUs)).UTC().Format("2006-01-02T15:04:05.000000Z")},
		{Key: history.OffsetProperty, Value: strconv.FormatUint(m.History.Offset, 10)},
	}}
	if m.History.Prefix == "" && !m.History.Replayed { // a replay must not rename the publisher's own "ts"
		origin.UserProperties = append(origin.UserProperties, packet.UserProperty{Key: history.StreamTime, Value: strconv.FormatUint(m.ReceivedUs, 10)})
	}
	p.Forward = origin.AppendForward(appendRenamed(make([]byte, 0, len(m.Properties)+128), m.Properties, origin.UserProperties))
}

// appendRenamed appends a publisher's properties. Those with a reserved name get "user-" before it, or a reader could take
// them for the cluster's.
func appendRenamed(dst, block []byte, reserved []packet.UserProperty) []byte {
	if !slices.ContainsFunc(reserved, func(r packet.UserProperty) bool { return bytes.Contains(block, []byte(r.Key)) }) {
		return append(dst, block...)
	}
	properties, _ := packet.ParseForward(block) // those of a decoded packet are valid
	for i, u := range properties.UserProperties {
		if slices.ContainsFunc(reserved, func(r packet.UserProperty) bool { return r.Key == u.Key }) {
			properties.UserProperties[i].Key = "user-" + u.Key
		}
	}
	return properties.AppendForward(dst)
}

// ExpirySeconds converts the rest of a Message Expiry Interval to seconds. It rounds up, and
// returns at least 1, because 0 would mean that the message has expired.
func ExpirySeconds(left time.Duration) uint32 {
	return uint32(max((left+time.Second-1)/time.Second, 1))
}
