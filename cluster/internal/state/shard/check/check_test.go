//test:package serial

package check

import (
	"errors"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestBounds tries what is just allowed and what is just not. Package shard tries all kinds of
// entries, and unknown fields in each message.
func TestBounds(t *testing.T) {
	message := &shoalpb.Message{Topic: "t", Qos: 2}
	bad := &shoalpb.Message{Topic: "t", Qos: 3}
	to := func(targets ...*shoalpb.Target) *shoalpb.Received {
		return &shoalpb.Received{Id: 1, Message: message, Targets: targets}
	}
	pick := func(t *shoalpb.Target, p *shoalpb.Pick) *shoalpb.Dispatch {
		return &shoalpb.Dispatch{Due: 1, Picks: []*shoalpb.TargetPick{{Target: t, Pick: p}}}
	}
	subscribe := func(qos, handling uint32) *shoalpb.Subscribe {
		return &shoalpb.Subscribe{Subscriptions: []*shoalpb.Subscription{{Filter: "t"}, {Filter: "u", Qos: qos, RetainHandling: handling}}}
	}
	policy := func(p shoalpb.QueuePolicy) *shoalpb.Open {
		return &shoalpb.Open{Client: "c", Limits: &shoalpb.QueueLimits{Policy: p}}
	}
	refusedWith := func(a *shoalpb.Answer) *shoalpb.OutboxAnswered {
		return &shoalpb.OutboxAnswered{Target: &shoalpb.Target{Group: 1}, Refused: []*shoalpb.Answer{{N: 1}, a}}
	}
	shard, process := &shoalpb.Target{Group: 1}, &shoalpb.Target{Node: "a", Boot: 1}
	for _, tc := range []struct {
		name string
		got  error
		want error
	}{
		{"QoS 2", Append(&shoalpb.Append{Message: message}), nil},
		{"QoS 3", Append(&shoalpb.Append{Message: bad}), ErrValue},
		{"nothing to deliver", Append(&shoalpb.Append{}), errIncomplete},
		{"nothing to retain", Retain(&shoalpb.Retain{}), errIncomplete},
		{"a retained message of QoS 3", Retain(&shoalpb.Retain{Message: bad}), ErrValue},
		{"a page with one message of QoS 3", Page(&shoalpb.Page{Messages: []*shoalpb.Message{message, bad}}), ErrValue},
		{"the largest window", Open(&shoalpb.Open{Client: "c", Window: 65535}), nil},
		{"a window that is larger", Open(&shoalpb.Open{Client: "c", Window: 65536}), ErrValue},
		{"the last queue policy", Open(policy(shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK)), nil},
		{"a later queue policy", Open(policy(shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED + 1)), ErrValue},
		{"a queue policy below 0", Open(policy(-1)), ErrValue},
		{"a Will without a message", Open(&shoalpb.Open{Client: "c", Will: &shoalpb.Will{}}), errIncomplete},
		{"the largest subscription options", Subscribe(subscribe(2, 2)), nil},
		{"subscription QoS 3", Subscribe(subscribe(3, 0)), ErrValue},
		{"Retain Handling 3", Subscribe(subscribe(0, 3)), ErrValue},
		{"the largest Packet Identifier", Received(&shoalpb.Received{Id: 65535, Message: message}), nil},
		{"a larger Packet Identifier", Received(&shoalpb.Received{Id: 65536, Message: message}), ErrValue},
		{"Packet Identifier 0", Received(&shoalpb.Received{Message: message}), ErrValue},
		{"to a shard and a process", Received(to(shard, process)), nil},
		{"to the directory", Received(to(shard, &shoalpb.Target{})), ErrValue},
		{"to a shard or a process", Received(to(&shoalpb.Target{Group: 1, Node: "a"})), ErrValue},
		{"a member", Dispatch(pick(shard, &shoalpb.Pick{})), nil},
		{"a member of the directory", Dispatch(pick(&shoalpb.Target{}, &shoalpb.Pick{})), ErrValue},
		{"a member nowhere", Dispatch(pick(nil, &shoalpb.Pick{})), ErrValue},
		{"a target without a member", Dispatch(pick(shard, nil)), errIncomplete},
		{"no due message", Dispatch(&shoalpb.Dispatch{}), errIncomplete},
		{"live", Live(&shoalpb.Live{Client: "c", Conn: 1, Message: message}), nil},
		{"live for nobody", Live(&shoalpb.Live{Conn: 1, Message: message}), errIncomplete},
		{"live for no connection", Live(&shoalpb.Live{Client: "c", Message: message}), errIncomplete},
		{"an answer", OutboxAnswered(refusedWith(&shoalpb.Answer{N: 2})), nil},
		{"an answer to Open", OutboxAnswered(refusedWith(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{}})), ErrNotForShard},
		{"an answer to Subscribe", OutboxAnswered(refusedWith(&shoalpb.Answer{Subscribe: &shoalpb.SubscribeAnswer{}})), ErrNotForShard},
		{"an answer to Unsubscribe", OutboxAnswered(refusedWith(&shoalpb.Answer{Unsubscribe: &shoalpb.UnsubscribeAnswer{}})), ErrNotForShard},
		{"an answer from nobody", OutboxAnswered(&shoalpb.OutboxAnswered{}), errIncomplete},
		{"nobody opens a session", Open(&shoalpb.Open{}), ErrValue},
		{"the name of a restore", Open(&shoalpb.Open{Client: "\x00backup b"}), ErrValue},
		{"the fence of a process", Fence(&shoalpb.Fence{Number: 1, Nodes: []*shoalpb.NodeBoot{{Node: "a", Boot: 1}}}), nil},
		{"the fence of no process", Fence(&shoalpb.Fence{Number: 1, Nodes: []*shoalpb.NodeBoot{{Boot: 1}}}), errIncomplete},
		{"a recovery without a server", Recover(&shoalpb.Recover{}), errIncomplete},
	} {
		if !errors.Is(tc.got, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, tc.got, tc.want)
		}
	}
}
