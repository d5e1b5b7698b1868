package connector

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Selection: either id is needed, or some of all, topic and reason.
//
// It selects messages that a connector has set aside: the one with ID, or those of the page at Cursor that match Topic and
// Reason.
type Selection struct {
	Name string `json:"name"`
	ID   uint64 `json:"id,omitempty"`
	// All is one page of all messages. Repeat the request while the answer has next.
	All bool `json:"all,omitempty"`
	// Topic: like all, but only messages whose topic matches this Topic Filter. A page may have none.
	Topic string `json:"topic,omitempty"`
	// Reason: like all, but only messages whose reason contains this text.
	Reason string `json:"reason,omitempty"`
	// Cursor is the next of the previous answer.
	Cursor string `json:"cursor,omitempty"`
	// DryRun: only count the messages.
	DryRun bool `json:"dry_run,omitempty"`
	// Bound is that of a dry run. With it, the request leaves out the messages that were set aside since.
	Bound string `json:"bound,omitempty"`
}

// IsPaged reports whether s goes through all messages, page by page.
func (s Selection) IsPaged() bool { return s.All || s.Topic != "" || s.Reason != "" }

// Check returns an error if the fields of s are invalid or do not fit together.
func (s Selection) Check() error {
	if s.IsPaged() == (s.ID != 0) || s.Cursor != "" && s.ID != 0 {
		return errors.New("body: want either the id of a message or all, topic or reason, and no cursor with an id")
	}
	if _, ok := parseBound(s.Bound); !ok {
		return errors.New("bound: want that of a dry run of the same request")
	}
	if err := topic.ValidateFilter(s.Topic); err != nil && s.Topic != "" {
		return fmt.Errorf("topic: %w; want a Topic Filter such as plant/+/temperature", err)
	}
	return nil
}

// bound stands for the messages that a connector had set aside at one time. Each incarnation has IDs of its own.
type bound struct{ incarnation, last uint64 }

func (b bound) String() string { return fmt.Sprintf("%x.%d", b.incarnation, b.last) }

func parseBound(text string) (b bound, ok bool) {
	if text == "" {
		return bound{last: math.MaxUint64}, true
	}
	_, err := fmt.Sscanf(text, "%x.%d", &b.incarnation, &b.last)
	return b, err == nil && b.String() == text
}

func (s Selection) matches(r *shoalpb.RejectedMessage) bool {
	return (s.Topic == "" || topic.MatchOne(s.Topic, r.Message.Topic)) && strings.Contains(r.Reason, s.Reason)
}

// keepSelected removes the messages that s does not select from the page.
func (p *setAsidePage) keepSelected(s Selection) {
	kept := 0
	for n, r := range p.messages {
		if s.matches(r) {
			p.ids[kept], p.messages[kept] = p.ids[n], r
			kept++
		}
	}
	p.ids, p.messages = p.ids[:kept], p.messages[:kept]
}
