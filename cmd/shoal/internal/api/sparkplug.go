package api

import (
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// These limit the decoding for one answer, because a small payload can be a large document.
const (
	maxDecodedBytes = 4 << 20
	maxDecodingTime = 2 * time.Second
)

// findBirths returns a function that has the birth for a message on t by its time, or nil. It takes the births that
// were published while topics were watched. If there is none, it takes that of a connector.
func findBirths(r *request, t sparkplug.Topic) func(time.Time) sparkplug.Birth {
	var seen topics.Messages
	if !t.IsBirth() {
		seen, _ = r.backend.Topics.Messages(r.Context(), t.Birth(), "", time.Time{}) // without them, aliases have no names
	}
	ofConnector := sync.OnceValue(func() sparkplug.Birth {
		if !t.IsBirth() {
			return r.backend.Connectors.LatestBirth(r.Context(), t)
		}
		return nil
	})
	parsedIndex, parsed := -1, sparkplug.Birth(nil)
	return func(at time.Time) sparkplug.Birth {
		i := len(seen.Items) - 1
		if i < 0 || seen.Items[i].Truncated && !seen.Items[i].Time.After(at) {
			return ofConnector()
		}
		for i >= 0 && seen.Items[i].Time.After(at) {
			i--
		}
		if i < 0 {
			return nil
		}
		if i != parsedIndex {
			parsedIndex, parsed = i, sparkplug.ParseBirth(seen.Items[i].Payload)
		}
		return parsed
	}
}

// decodeSparkplug sets Message.Sparkplug if the messages of a topic are Sparkplug B. It begins with the newest. It returns
// the result of findBirths, or nil for another topic.
func decodeSparkplug(r *request, topic string, messages []topics.Message) func(time.Time) sparkplug.Birth {
	t, ok := sparkplug.ParseTopic(topic)
	if !ok {
		return nil
	}
	birthAt := findBirths(r, t) // also without messages, so that the nodes keep whole births
	room, began := maxDecodedBytes, time.Now()
	for i, m := range slices.Backward(messages) {
		if len(m.Payload) < m.Bytes || time.Since(began) > maxDecodingTime {
			continue
		}
		if p, err := sparkplug.Decode(m.Payload, birthAt(m.Time)); err == nil {
			messages[i].Sparkplug, _ = p.JSON(t, m.Time, room) // otherwise it is shown as bytes
			room -= len(messages[i].Sparkplug)
		}
	}
	return birthAt
}

// decodeRetained does the same for a retained message. No birth is known to be as old, so aliases get no names.
func decodeRetained(topic string, m *types.RetainedMessage) {
	if t, ok := sparkplug.ParseTopic(topic); ok {
		if p, err := sparkplug.Decode(append([]byte(m.Payload), m.PayloadBase64...), nil); err == nil {
			m.Sparkplug, _ = p.JSON(t, time.Now().Add(-time.Duration(m.AgeSeconds)*time.Second), maxDecodedBytes)
		}
	}
}

// unpin removes the names that a connector has attached to a retried message, unless its payload is truncated.
func unpin(q *shoalpb.QueuedMessage) {
	if m := q.Message; q.PayloadBytes == uint64(len(m.Payload)) {
		m.Payload, _ = sparkplug.Unpin(m.Payload)
		q.PayloadBytes = uint64(len(m.Payload))
	}
}
