package api

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestRetriedMessageIsShownAsPublished(t *testing.T) {
	topic, _ := sparkplug.ParseTopic("spBv1.0/g/NBIRTH/n")
	pinned := sparkplug.Pin(topic, []byte("birth"), nil)
	q := &shoalpb.QueuedMessage{Message: &shoalpb.Message{Payload: pinned}, PayloadBytes: uint64(len(pinned))}
	unpin(q)
	if m := queuedMessage(q, time.Now()); len(pinned) == 5 || m.Payload != "birth" || m.Bytes != 5 || m.Truncated {
		t.Errorf("%+v", m)
	}
}
