package shard

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestPatternsOfASession: a durable session has a bounded number of filters that may all match one
// message. Replicas of older builds do not know the limit.
func TestPatternsOfASession(t *testing.T) {
	m := New(Config{Group: 1, Life: 1})
	f := newFixture(t, m)
	f.format = logformat.FirstFormat
	conn := f.open("c")
	subscribe := func(filter string) shoalpb.Code {
		return f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1}},
		}}).GetCode()
	}
	for i := range topic.MaxPatterns + 1 {
		if code := subscribe(fmt.Sprint("$share/", i, "/t")); code != shoalpb.Code_CODE_DONE {
			t.Fatalf("subscription %d in the old format: %v", i, code)
		}
	}
	f.format = 0
	for filter, want := range map[string]shoalpb.Code{
		"$share/0/t": shoalpb.Code_CODE_DONE, "$share/other/t": shoalpb.Code_CODE_QUOTA, "device/1": shoalpb.Code_CODE_DONE,
	} {
		if code := subscribe(filter); code != want {
			t.Errorf("%s: %v, want %v", filter, code, want)
		}
	}
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: conn, ExpiryS: new(uint32)}})
	if len(m.patterns) != 0 {
		t.Error("the patterns of a session that has ended are kept")
	}
}
