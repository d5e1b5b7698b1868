package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestManySubscribersPay: a user whose many clients subscribe to the same filters gets no more
// than its share of the memory for subscriptions, and others find room.
func TestManySubscribersPay(t *testing.T) {
	config := testConfig()
	config.limits.HeldBytes = 4 << 20
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	const clients = maxChargedSubscribers + 1
	var conns [clients]uint64
	for i := range conns {
		conns[i] = f.openOf(1, fmt.Sprintf("a%02d", i), 0).Open.Conn
	}
	for _, levels := range []int{90, 20, 5, 0} {
		deep := strings.Repeat("/", levels)
		untilFull(t, 100_000, func(i int) *shoalpb.Answer {
			return f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: fmt.Sprintf("a%02d", i%clients), Conn: conns[i%clients],
				Subscriptions: []*shoalpb.Subscription{{Filter: fmt.Sprint(i/clients, deep), Qos: 1}},
			}})
		})
	}
	if held := f.m.Stats().HeldBytes; held > 3500<<10 {
		t.Errorf("one user has %d of %d bytes", held, config.limits.HeldBytes)
	}
	conn := f.openOf(2, "b", 0).Open.Conn
	for i := range 100 {
		if a := f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "b", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: fmt.Sprint("tenants/b/", i), Qos: 1}},
		}}); a.Subscribe == nil {
			t.Fatalf("another user may not have subscription %d: %v", i, a)
		}
	}
	w := &shoalpb.Will{Message: &shoalpb.Message{Topic: "will", Payload: make([]byte, 16<<10)}}
	if a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", Payer: 2, Will: w}}); a.Open == nil {
		t.Errorf("another user may not connect with a Will: %v", a)
	}
}

// TestLongRetainedTopics: the topics of retained messages are always in memory, so what they take has a
// bound, and a user has its share of it.
func TestLongRetainedTopics(t *testing.T) {
	config := testConfig()
	config.limits.RetainedMessages = 10_000
	f := newFixture(t, New(config))
	f.m.setFormat(logformat.FormatTaken)
	retain := func(payer uint64, topic string) *shoalpb.Answer {
		m := &shoalpb.Message{Topic: topic, Payload: []byte("x"), Retain: true, Publisher: "c", Payer: payer}
		return f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
	}
	long := strings.Repeat("x", 60_000)
	kept := untilFull(t, 1000, func(i int) *shoalpb.Answer { return retain(1, fmt.Sprint(i, long)) })
	if bytes := f.m.retained.Memory(); bytes > retained.LongTopic*10_000 {
		t.Errorf("%d topics take %d bytes", kept, bytes)
	}
	if a := retain(1, "0"+long); a != nil {
		t.Errorf("a new value: %v", a)
	}
	for i := range 500 {
		if a := retain(2, fmt.Sprint("b/", i)); a != nil {
			t.Fatalf("message %d of another user: %v", i, a)
		}
	}
	for i := range kept {
		f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: fmt.Sprint(i, long), Retain: true}}})
	}
	if again := untilFull(t, 1000, func(i int) *shoalpb.Answer { return retain(1, fmt.Sprint(i, long)) }); again < kept*9/10 {
		t.Errorf("only %d of %d topics fit again", again, kept)
	}
}
