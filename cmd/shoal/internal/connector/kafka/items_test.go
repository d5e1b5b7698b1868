package kafka

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestListGivesAllRecordsOrNone: only a single record can be too large, and an empty list moves the position.
func TestListGivesAllRecordsOrNone(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	tt.Must(t, fake.CreateTopic("small", 1, map[string]string{"max.message.bytes": "4000"}))
	c := Config{Topic: "small", Compression: "none", Payload: mapping.Options{Each: "json"}}
	batch := tt.Messages(1, "["+strings.Join(tt.Numbers(1, 60), ",")+"]", `[0, "`+strings.Repeat("x", 5000)+`"]`, "[61, 62]", "[]")
	tt.WantRejected(t, tt.Deliver(t, open(t, fake, c), batch), map[uint64]string{2: "too large"})
	wantValues(t, fake, "small", tt.Numbers(1, 62)...)

	w := open(t, fake, Config{Payload: mapping.Options{Each: "json.values"}, RecordValue: map[string]string{"at": "time.json.timestamp", "v": "item.v", "x": "item.x"}})
	wantPosition(t, w, 4)
	tt.Deliver(t, w, tt.Messages(5, tt.List))
	wantValues(t, fake, "plant", `{"at":"2026-12-27T19:33:20.000000Z","v":21.5,"x":null}`, `{"at":"2026-12-27T19:33:20.000000Z","v":900,"x":null}`)
}

// TestHeadersCountAsMemory: an empty User Property takes far more memory in each record than it takes in Kafka.
func TestHeadersCountAsMemory(t *testing.T) {
	t.Parallel()
	w := open(t, startFake(t), Config{Payload: mapping.Options{Each: "json"}})
	batch := tt.Messages(1, "["+strings.Join(tt.Numbers(1, 60), ",")+"]")
	batch[0].UserProperties, batch[0].MaxRowsBytes = make([]target.Property, 1000), 1<<20
	tt.WantRejected(t, tt.Deliver(t, w, batch), map[uint64]string{1: "1 MiB of memory"})
}
