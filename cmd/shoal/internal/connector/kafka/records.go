package kafka

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// entry is a message as records: one, or one for each item of a list.
type entry struct {
	seq     uint64
	records []kgo.Record
	// size is that of all records, and largest that of one.
	size, largest int
	// overhead is the memory that the records take besides.
	overhead int
}

// recordOverhead and headerOverhead are about the sizes of the client's structs, which dwarf a small item.
const recordOverhead, headerOverhead = 200, 40

// sizeOf returns an upper bound of a record's size in a batch, before compression.
func sizeOf(r *kgo.Record) int {
	const recordBytes, headerBytes = 32, 6 // lengths, offset and time
	n := recordBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += headerBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// copyRecords returns the records of entries for the client, which changes them.
func copyRecords(entries ...entry) []*kgo.Record {
	copies := make([]kgo.Record, 0, len(entries))
	for _, e := range entries {
		copies = append(copies, e.records...)
	}
	records := make([]*kgo.Record, len(copies), len(copies)+1)
	for i := range copies {
		records[i] = &copies[i]
	}
	return records
}

// newEntry fails if the message lacks what a topic or key needs. It appends the records to spare, which is empty.
func (k *cluster) newEntry(from target.Source, m *target.Message, spare []kgo.Record) (entry, error) {
	e, reader := entry{seq: m.Seq, records: spare}, k.Mapping().NewReader(from, m)
	for reader.Next() {
		record, err := k.newRecord(&reader, m)
		size := sizeOf(&record)
		e.records, e.size, e.largest = append(e.records, record), e.size+size, max(e.largest, size)
		overhead := recordOverhead + len(record.Headers)*headerOverhead
		e.overhead += overhead
		reader.Count(size)
		reader.CountOverhead(overhead)
		reader.Fail(err)
	}
	return e, reader.Err()
}

// Preview implements target.Previewer.
func (k *cluster) Preview(_ context.Context, m *target.Message) target.Preview {
	e, err := k.newEntry(target.Source{}, m, nil)
	if err != nil {
		return target.Preview{Rejection: err.Error()}
	}
	p := target.Preview{Columns: []string{"topic", "key", "value"}}
	for _, r := range e.records {
		p.Add([]byte(r.Topic), r.Key, r.Value)
	}
	return p
}

func (k *cluster) newRecord(reader *mapping.Reader, m *target.Message) (kgo.Record, error) {
	topic, err := k.Topic.Expand(reader)
	if err == nil && !k.Topic.IsConstant() {
		if strings.Contains(topic, "/") {
			topic = strings.ReplaceAll(topic, "/", ".")
			reader.Note(target.Note, "the names of Kafka's topics have a dot in place of each slash")
		}
		err = k.CheckDataTopic(topic)
	}
	if err != nil {
		return kgo.Record{}, fmt.Errorf("topic: %w", err)
	}
	key, err := reader.Require(k.Key)
	if err != nil {
		return kgo.Record{}, fmt.Errorf("record-key: %w", err)
	}

	// The key and the values of the headers share one allocation.
	text := make([]byte, 0, 64+len(key.Text)+len(m.Topic)+len(m.Client))
	bytesOf := func(s string) []byte {
		text = append(text, s...)
		return text[len(text)-len(s):]
	}
	headers := append(make([]kgo.RecordHeader, 0, 5+len(m.UserProperties)),
		kgo.RecordHeader{Key: "shoal-id", Value: bytesOf(reader.ID())},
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
			reader.Note(target.Note, "some User Properties begin with mqtt- or shoal-, so their headers have the prefix user-")
		}
		headers = append(headers, kgo.RecordHeader{Key: p.Name, Value: bytesOf(p.Value)})
	}
	payload := m.Payload
	switch {
	case len(k.Value) > 0:
		if payload, err = reader.Object(k.Value); err != nil {
			return kgo.Record{}, fmt.Errorf("record-value: %w", err)
		}
	case k.Mapping().HasItems():
		payload = []byte(reader.Item().JSON())
	case payload == nil:
		payload = []byte{} // nil would delete the key in a compacted topic
	}
	return kgo.Record{Topic: topic, Key: bytesOf(key.Text), Value: payload, Headers: headers, Timestamp: m.Received}, nil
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
