package link

import (
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file measures how much time a client lets pass before it publishes. Package batching decides with that whether the
// publish may wait for others. All groups count together, because a client may wait for one before it sends to another.

// clockStart is the zero point of publishState.answeredAt.
var clockStart = time.Now()

// noteAnswer records that the client gets an answer now. Called with mu held.
func (l *Link) noteAnswer() {
	if l.pub != nil {
		l.pub.answeredAt = time.Since(clockStart)
	}
}

// noteRest records the rest before the publish that has just come. A client that was sent a message has had none: it may
// have worked on a request, or waited for a response.
func (l *Link) noteRest(m *shoalpb.Message, answeredAt time.Duration) {
	rest := time.Since(clockStart) - answeredAt
	if rest < batching.MinInterval || l.sink.WasPrompted() {
		rest = 0
	}
	if session.IsAwaited(m) { // also on a connection that only publishes
		rest = batching.Awaited
	}
	l.pub.rest.Store(int64(rest))
}
