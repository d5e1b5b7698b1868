package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// apiMessages implements api.Messages.
type apiMessages struct {
	node   *cluster.Node
	events *event.Recorder
	expiry *broker.ExpiryLimits
	// allowsControl is allow-control-characters.
	allowsControl bool
}

func (a apiMessages) Retained(ctx context.Context, q api.Query) (report.Page[report.Register], error) {
	unfiltered := "#"
	if q.All {
		unfiltered = topic.Everything
	}
	page, err := a.node.Registers(ctx, cmp.Or(q.Filter, unfiltered), q.Cursor, q.Limit)
	page.Items = slices.DeleteFunc(page.Items, func(r report.Register) bool {
		_, hasName := q.Namespace.Unmount(r.Topic)
		return !hasName || r.AgeSeconds < uint64(q.MinAge.Seconds())
	})
	return page, err
}

// RetainedMessage returns the retained message of a topic, nil if there is none.
func (a apiMessages) RetainedMessage(ctx context.Context, topic string) (*types.RetainedMessage, error) {
	registers, err := a.node.Registers(ctx, topic, "", 1)
	if err != nil || len(registers.Items) == 0 {
		return nil, err
	}
	type page struct {
		messages []*shoalpb.Message
		next     session.RetainedCursor
		err      error
	}
	pages := make(chan page, 1)
	for p := (page{}); !p.next.Done; {
		a.node.Retained(topic, p.next, func(messages []*shoalpb.Message, next session.RetainedCursor, err error) {
			pages <- page{messages, next, err}
		})
		select {
		case p = <-pages:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if p.err != nil {
			return nil, p.err
		}
		if len(p.messages) > 0 {
			r := &registers.Items[0]
			m := &types.RetainedMessage{
				Topic: r.Topic, Bytes: r.Bytes, QoS: r.QoS, AgeSeconds: r.AgeSeconds, ExpiresSeconds: r.ExpiresSeconds,
				Publisher: p.messages[0].Publisher, Properties: topics.ParseProperties(p.messages[0].Properties),
			}
			if payload := p.messages[0].Payload; utf8.Valid(payload) {
				m.Payload = string(payload)
			} else {
				m.PayloadBase64 = payload
			}
			return m, nil
		}
	}
	return nil, nil // deleted meanwhile
}

func (a apiMessages) Publish(ctx context.Context, m api.Message) error {
	if broker.IsReserved(m.Topic) {
		return &api.Refusal{Status: http.StatusBadRequest, Reason: fmt.Sprintf("topic %q: is reserved for the server", m.Topic)}
	}
	if r, found := topic.FindControl(m.Topic); found && !a.allowsControl {
		return &api.Refusal{Status: http.StatusBadRequest, Reason: fmt.Sprintf("topic %q: has the control character %U, at which many subscribers close their connection: remove it", m.Topic, r)}
	}
	message := &shoalpb.Message{Topic: m.Topic, Payload: m.Payload, Qos: uint32(m.QoS), Retain: m.Retain}
	a.expiry.Apply(message)
	a.events.Observe(message)
	err := a.node.Publish(ctx, message)
	for full, advice := range map[error]string{
		session.ErrNoSpace:    "nobody has received the message; shoal health says how to make room",
		session.ErrOverfull:   "some subscribers may have received the message; shoal health says how to make room",
		session.ErrQueueFull:  "all other subscribers have received the message; shoal session list --backlog-gt 0 shows whose queue it is",
		session.ErrRetainFull: "subscribers have received the message; delete retained messages, or raise max-retained-messages",
	} {
		if errors.Is(err, full) {
			return &api.Refusal{Status: http.StatusInsufficientStorage, Reason: err.Error() + ": " + advice}
		}
	}
	return err
}

func (a apiMessages) ClearRetained(ctx context.Context, q api.Query) (types.Deleted, error) {
	page, err := a.Retained(ctx, q)
	d := types.Deleted{Items: []string{}, Missing: page.Missing, Next: page.Next}
	for _, r := range page.Items {
		d.Items = append(d.Items, r.Topic)
	}
	if err == nil {
		err = a.node.ClearRetained(ctx, d.Items)
	}
	return d, err
}
