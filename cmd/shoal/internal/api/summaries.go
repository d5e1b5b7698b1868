package api

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// maxPreviewReadings is enough for a row of the tree to find some that are measured.
const maxPreviewReadings = 24

// summarize sets Message.Readings, within the limits for decoding. It begins with the newest. birthAt may be nil.
func summarize(topic string, messages []topics.Message, birthAt func(time.Time) sparkplug.Birth) {
	var reader payload.Reader
	room, began := maxDecodedBytes, time.Now()
	for i, m := range slices.Backward(messages) {
		if len(m.Payload) < m.Bytes || room <= 0 || time.Since(began) > maxDecodingTime {
			messages[i].Readings.Cut = true
			continue
		}
		var birth *payload.Birth
		if birthAt != nil {
			birth = payload.BirthOf(birthAt(m.Time))
		}
		messages[i].Readings = reader.Summarize(topic, m.Payload, birth, payload.MaxSummary)
		room -= messages[i].Readings.Bytes()
	}
}

// summarizePreview returns the readings in the beginning of a payload. The reader takes no value that is cut.
func summarizePreview(preview string) *payload.Summary {
	if preview == "" {
		return nil
	}
	return new(new(payload.Reader).Summarize("", []byte(preview), nil, maxPreviewReadings))
}
