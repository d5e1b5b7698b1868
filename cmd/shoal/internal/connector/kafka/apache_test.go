package kafka

import (
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kafka/kafkatest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestInterop writes to Apache Kafka, which is killed once, and reads with Kafka's own consumer.
func TestInterop(t *testing.T) {
	if !kafkatest.WantsApache() {
		t.Skip("it downloads Apache Kafka: make interop INTEROP=kafka")
	}
	addr := tt.UnusedAddr(t)
	broker, to := kafkatest.StartApache(t, addr, addr), newTarget(t, []string{addr}, Config{})
	// reopen tries again as a connector does, because a broker that has just started is not ready.
	reopen := func() target.Writer {
		for end := time.Now().Add(3 * time.Minute); ; time.Sleep(time.Second) {
			w, err := to.Open(t.Context(), tt.Source)
			if err == nil {
				t.Cleanup(w.Close)
				return w
			}
			if t.Log(err); time.Now().After(end) {
				t.FailNow()
			}
		}
	}

	all := tt.Hostile()
	w := reopen()
	tt.Must(t, newTarget(t, []string{addr}, Config{Topic: "not-yet", PositionTopic: "neither"}).Check(t.Context()))
	all = append(all, tt.Messages(40, tt.Noise(2<<20), "small", tt.Noise(3<<20))...)
	rejected := tt.Deliver(t, w, all)
	tt.WantRejected(t, rejected, map[uint64]string{18: "too large", 40: "too large", 42: "too large"})
	next := func() []target.Message {
		batch := tt.Numbered(len(all)+100, len(all)+1099)
		for i := range batch {
			batch[i].Topic = fmt.Sprint("plant/", i%17)
		}
		all = append(all, batch...)
		return batch
	}

	// A writer is frozen with an open transaction, and wakes after its successor has begun.
	batch := next()
	former := w.(*writer)
	tt.Must(t, former.producer.client.BeginTransaction())
	e, err := former.cluster.newEntry(tt.Source, &batch[0], nil)
	tt.Must(t, err)
	tt.Must(t, former.producer.produce(t.Context(), &e.records[0], former.cluster.positionRecord(tt.Source, e.seq)))
	began := time.Now()
	w = reopen()
	t.Logf("the takeover took %v", time.Since(began))
	tt.Deliver(t, w, batch[:500])
	tt.WantError(t, former.producer.client.EndTransaction(t.Context(), kgo.TryCommit), "")
	tt.Deliver(t, w, batch)

	// A writer is frozen between two batches.
	batch = next()
	former, w = w.(*writer), reopen()
	tt.Deliver(t, w, batch[:500])
	tt.WantError(t, former.Write(t.Context(), batch), "")
	tt.Deliver(t, w, batch)

	// The broker is killed before the connector has acknowledged a batch.
	batch = next()
	tt.Deliver(t, w, batch[:500])
	broker.Crash()
	w.Close()
	broker.Resume(t)
	w = reopen()
	wantPosition(t, w, batch[499].Seq)
	tt.Deliver(t, w, batch)
	for range 20 {
		tt.Deliver(t, w, next())
	}

	templated := tt.Open(t, newTarget(t, []string{addr}, Config{Topic: "line-${topic.2}"}), target.Source{Cluster: "c1", Connector: "lines"})
	tt.WantRejected(t, tt.Deliver(t, templated, tt.Numbered(1, 3)), nil)

	topicOf, want, got := map[string]string{}, map[string][]string{}, map[string][]string{}
	for _, m := range all {
		if rejected[m.Seq] == "" {
			line := fmt.Sprintln(tt.Source.MessageID(m.Seq), crc32.ChecksumIEEE(append([]byte(m.Topic), m.Payload...)))
			topicOf[line], want[m.Topic] = m.Topic, append(want[m.Topic], line)
		}
	}
	for _, r := range broker.Committed(t, "plant") {
		line := fmt.Sprintln(string(r.Headers[0].Value), crc32.ChecksumIEEE(append(r.Key, r.Value...)))
		got[topicOf[line]] = append(got[topicOf[line]], line)
	}
	tt.WantEqual(t, got[""], nil)
	for topic := range want {
		tt.WantEqual(t, got[topic], want[topic])
	}
	t.Logf("compared %d records", len(topicOf))
}
