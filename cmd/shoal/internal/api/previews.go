package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// The budget of one request for previews. Shards hand out only whole messages, so large ones are not read.
const (
	maxPreviews       = 100
	maxPreviewedBytes = 64 << 10
	previewReaders    = 8
	previewTime       = 3 * time.Second
)

type previewRequest struct {
	Topics []string `json:"topics"`
}

type previewList struct {
	Items []retainedPreview `json:"items"`
}

type retainedPreview struct {
	Topic   string `json:"topic"`
	Preview string `json:"preview,omitempty"`
	// Readings are the first ones of the preview.
	Readings *payload.Summary `json:"readings,omitempty"`
}

// retainedPreviews leaves out the topics that it could not read in time, so one shard cannot fail the whole answer.
func retainedPreviews(r *request, b previewRequest) (page previewList, _ error) {
	if len(b.Topics) > maxPreviews {
		return page, &Refusal{http.StatusBadRequest, fmt.Sprintf("topics: want at most %d", maxPreviews)}
	}
	page.Items = make([]retainedPreview, len(b.Topics))
	var logged []string
	waiting := make(chan int, len(b.Topics))
	for i, name := range b.Topics {
		if err := topic.ValidateName(name); err != nil {
			return page, &Refusal{http.StatusBadRequest, fmt.Sprintf("topic %.100q: %v", name, err)}
		}
		logged = append(logged, access.Logged(name))
		waiting <- i
	}
	r.logRead(nil, "topics", logged)
	close(waiting)
	ctx, cancel := context.WithTimeout(r.Context(), previewTime)
	defer cancel()
	var readers sync.WaitGroup
	for range previewReaders {
		readers.Go(func() {
			for i := range waiting {
				if text, err := readPreview(ctx, r.backend.Messages, b.Topics[i]); err == nil {
					page.Items[i] = retainedPreview{b.Topics[i], text, summarizePreview(text)}
				}
			}
		})
	}
	readers.Wait()
	page.Items = slices.DeleteFunc(page.Items, func(p retainedPreview) bool { return p.Topic == "" })
	return page, nil
}

// readPreview returns "" if the topic has no retained message, or one that is too large or not text.
func readPreview(ctx context.Context, messages Messages, name string) (string, error) {
	found, err := messages.Retained(ctx, Query{Filter: name, Limit: 1})
	if err != nil || len(found.Items) == 0 || found.Items[0].Bytes > maxPreviewedBytes {
		return "", err
	}
	m, err := messages.RetainedMessage(ctx, name)
	if err != nil || m == nil {
		return "", err
	}
	return topics.Preview([]byte(m.Payload), len(m.Payload)), nil
}
