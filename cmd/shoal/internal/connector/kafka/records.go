package kafka

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// entry is a message as a record.
type entry struct {
	seq    uint64
	record kgo.Record
}

// size returns an upper bound of the record's size in a batch, before compression.
func (e *entry) size() int {
	const recordBytes, headerBytes = 32, 6 // lengths, offset and time
	n := recordBytes + len(e.record.Key) + len(e.record.Value)
	for _, h := range e.record.Headers {
		n += headerBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// newEntry fails if the message lacks what its topic or key needs.
func (k *cluster) newEntry(from target.Source, m *target.Message) (entry, error) {
	reader := field.NewReader(from, m)
	topic, err := k.Topic.Expand(&reader)
	if err == nil && !k.Topic.IsConstant() {
		topic = strings.ReplaceAll(topic, "/", ".")
		err = k.CheckDataTopic(topic)
	}
	if err != nil {
		return entry{}, fmt.Errorf("topic: %w", err)
	}
	key, err := reader.Require(k.Key)
	if err != nil {
		return entry{}, fmt.Errorf("record-key: %w", err)
	}

	// The key and the values of the headers share one allocation.
	text := make([]byte, 0, 64+len(key.Text)+len(m.Topic)+len(m.Client))
	bytesOf := func(s string) []byte {
		text = append(text, s...)
		return text[len(text)-len(s):]
	}
	headers := append(make([]kgo.RecordHeader, 0, 5+len(m.UserProperties)),
		kgo.RecordHeader{Key: "shoal-id", Value: bytesOf(from.MessageID(m.Seq))},
		kgo.RecordHeader{Key: "mqtt-topic", Value: bytesOf(m.Topic)},
		kgo.RecordHeader{Key: "mqtt-client", Value: bytesOf(m.Client)},
		kgo.RecordHeader{Key: "mqtt-qos", Value: bytesOf(strconv.Itoa(int(m.QoS)))},
		kgo.RecordHeader{Key: "mqtt-retain", Value: bytesOf(strconv.FormatBool(m.Retain))})
	for _, p := range [...]target.Property{
		{Name: "mqtt-content-type", Value: m.ContentType}, {Name: "mqtt-response-topic", Value: m.ResponseTopic},
		{Name: "mqtt-correlation-data", Value: string(m.CorrelationData)},
	} {
		if p.Value != "" {
			headers = append(headers, kgo.RecordHeader{Key: p.Name, Value: bytesOf(p.Value)})
		}
	}
	for _, p := range m.UserProperties {
		// Consumers take the last header of a name, so a publisher could otherwise pose as another.
		if name := strings.ToLower(p.Name); strings.HasPrefix(name, "mqtt-") || strings.HasPrefix(name, "shoal-") {
			p.Name = "user-" + p.Name
		}
		headers = append(headers, kgo.RecordHeader{Key: p.Name, Value: bytesOf(p.Value)})
	}
	payload := m.Payload
	if payload == nil {
		payload = []byte{} // nil would delete the key in a compacted topic
	}
	return entry{m.Seq, kgo.Record{Topic: topic, Key: bytesOf(key.Text), Value: payload, Headers: headers, Timestamp: m.Received}}, nil
}

// partitioner hashes keys as Kafka's Java producer does. Positions go to partition 0, so that they
// are still found after somebody has added partitions.
type partitioner struct{ positionTopic string }

// ForTopic implements kgo.Partitioner.
func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	if topic == p.positionTopic {
		return kgo.ManualPartitioner().ForTopic(topic)
	}
	return kgo.StickyKeyPartitioner(nil).ForTopic(topic)
}
