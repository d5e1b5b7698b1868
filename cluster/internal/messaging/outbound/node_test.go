package outbound

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// delivering is an MQTT side that only delivers.
type delivering struct {
	clustertest.IdleLocal
	deliver func(*shoalpb.Message, []*shoalpb.Pick) []*shoalpb.Pick
}

func (f delivering) Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) []*shoalpb.Pick {
	return f.deliver(m, picks)
}
func (delivering) Figures() map[string]float64 { return map[string]float64{"clients": 3} }

// TestMayStore: a message is refused if a shard that would store it has no disk space. What makes room is not.
func TestMayStore(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, n := wired(t)
		register := n.View.RegisterOf("t")
		disk := p.N.Config.Space.(*disks)
		to := func(group uint32, qos uint8) *directory.Targets {
			return &directory.Targets{Shards: []directory.ShardTarget{{Group: group, QoS: qos}}}
		}
		retained := &shoalpb.Message{Topic: "t", Retain: true, Payload: []byte("x")}
		for _, tc := range []struct {
			name string
			full []uint32
			m    *shoalpb.Message
			to   *directory.Targets
			may  bool
		}{
			{"there is space", nil, retained, to(1, 2), true},
			{"the shard is full", []uint32{1}, qos1("t"), to(1, 1), false},
			{"another shard is full", []uint32{2}, qos1("t"), to(1, 1), true},
			{"the shard does not store it", []uint32{1}, qos1("t"), to(1, 0), true},
			{"the register is full", []uint32{register}, retained, &directory.Targets{}, false},
			{"another register is full", []uint32{3 - register}, retained, &directory.Targets{}, true},
			{"deletes a retained message", []uint32{1, 2}, &shoalpb.Message{Topic: "t", Retain: true}, &directory.Targets{}, true},
			{"is not retained", []uint32{1, 2}, qos1("t"), &directory.Targets{}, true},
		} {
			disk.full = tc.full
			if may := p.N.MayStore(tc.m, tc.to); may != tc.may {
				t.Errorf("%s: may be stored: %t", tc.name, may)
			}
		}
	})
}

// TestRefusedHere: a message that no member here may receive looks for one elsewhere. With QoS 0 it takes a
// copy, because the connection uses its buffer again.
func TestRefusedHere(t *testing.T) {
	for _, qos := range []uint32{0, 1} {
		p := idle(t)
		p.N.Boot.Store(7)
		m := &shoalpb.Message{Topic: "t", Payload: []byte("payload"), Qos: qos}
		p.N.Deliver(m, nil) // nobody is here
		if p.N.Figures() != nil {
			t.Error("there are figures of nobody")
		}
		var here Local = delivering{deliver: func(_ *shoalpb.Message, picks []*shoalpb.Pick) []*shoalpb.Pick { return picks[1:] }}
		p.N.Local.Store(&here)
		got := ""
		var kept *shoalpb.Message
		p.N.ToMember = func(pick *shoalpb.Pick, m *shoalpb.Message) {
			kept = m
			got += fmt.Sprint(pick.Share, " without ", pick.Without[0].Node, pick.Without[0].Boot, ", ")
		}
		p.N.Deliver(m, []*shoalpb.Pick{{Share: "a"}, {Share: "b"}, {Share: "c"}})
		if got != "b without a7, c without a7, " || (kept == m) != (qos > 0) || !proto.Equal(kept, m) {
			t.Errorf("QoS %d: passed on are %s", qos, got)
		}
		if p.N.Figures()["clients"] != 3 {
			t.Error("the figures of the MQTT side are missing")
		}
	}
}

// TestForwardToThisNode: messages for subscribers of this node take no connection, and stop when its process is
// fenced.
func TestForwardToThisNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, n := wired(t)
		p.N.Takes = func(r *shoalpb.ForwardRequest) *shoalpb.ForwardReply { return &shoalpb.ForwardReply{Last: r.First} }
		pipe, err := p.N.DialForward(t.Context(), routing.Process{Node: "a", Boot: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer pipe.Close()
		for first := range uint64(3) {
			if err := pipe.Send(&shoalpb.ForwardRequest{First: first}); err != nil {
				t.Fatal(err)
			}
			if r, err := pipe.Recv(); err != nil || r.Last != first {
				t.Errorf("request %d: %v, %v", first, r, err)
			}
		}
		n.Down("a", 1)
		if _, err := pipe.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("the process is fenced: %v", err)
		}
		if _, err := p.N.DialForward(t.Context(), routing.Process{Node: "b", Boot: 1}); err == nil {
			t.Error("a node without an address is reached")
		}
	})
}

// TestRemoteEntries: a connection gets the same from a leader on another node as from one on this node.
func TestRemoteEntries(t *testing.T) {
	m := qos1("t")
	got := deliveries([]*shoalpb.FeedEntry{{Seq: 5, Qos: 2, Released: true, Retain: true, Identifiers: []uint32{6}, Message: m, AgeMs: 1500, Share: "$"}, {Message: m}})
	want := []session.Delivery{{Seq: 5, QoS: 2, Released: true, Retain: true, Identifiers: []uint32{6}, Message: m, Age: 1500 * time.Millisecond, Share: "$"}, {Message: m}}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// TestAnswerErrors: an answer that this version does not know is an error, not a success.
func TestAnswerErrors(t *testing.T) {
	for code, want := range map[shoalpb.Code]error{
		shoalpb.Code_CODE_DONE: nil, shoalpb.Code_CODE_KNOWN: nil, shoalpb.Code_CODE_PENDING: nil,
		shoalpb.Code_CODE_NOT_OWNER: session.ErrNotOwner, shoalpb.Code_CODE_ID_IN_USE: session.ErrIDInUse,
		shoalpb.Code_CODE_QUEUE_FULL: session.ErrQueueFull, shoalpb.Code_CODE_RETAIN_FULL: session.ErrRetainFull,
		shoalpb.Code_CODE_OTHER_PAYER: session.ErrOtherPayer, shoalpb.Code_CODE_QUOTA: session.ErrQuota, 99: session.ErrQuota,
	} {
		if err := AnswerError(&shoalpb.Answer{Code: code}); !errors.Is(err, want) {
			t.Errorf("%v: %v, want %v", code, err, want)
		}
	}
	if err := AnswerError(nil); err != nil {
		t.Errorf("no answer of its own: %v", err)
	}
}
