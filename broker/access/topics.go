package access

import (
	"context"
	"errors"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TopicService is an external authorization service, such as an HTTP back end, that decides which topics a client may use.
// Unlike Permissions it may be slow, so the broker caches its answers. It is safe for concurrent use.
type TopicService interface {
	// AskTopic may block until ctx ends. An error is a failure of the service, and no denial. No packet waits for the
	// answer to a refresh, so other questions go first.
	AskTopic(ctx context.Context, c *Client, q TopicQuestion, isRefresh bool) (TopicAnswer, error)
	// TopicTimes returns how long an answer is valid, and how much longer TopicAllowed is while the service fails.
	TopicTimes() (valid, grace time.Duration)
}

// ErrUnknownTopic is the failure of a TopicService that works, but has no answer about a Topic Name. It denies no
// message, because an MQTT 3 publisher would take that for a success.
var ErrUnknownTopic = errors.New("the back end does not know the topic")

// TopicQuestion asks whether a client may publish to a Topic Name, or subscribe to a Topic Filter.
type TopicQuestion struct {
	Topic             string
	QoS               packet.QoS
	Subscribe, Retain bool
}

// TopicAnswer is TopicAllowed, or the word or status with which a TopicService has denied.
type TopicAnswer string

// TopicAllowed is the only answer that allows.
const TopicAllowed TopicAnswer = "allow"

// BackEndAnswered, followed by a TopicAnswer, is the Decision.By of a TopicService.
const BackEndAnswered = "the HTTP back end has answered "
