package shard

import (
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestOldFormatHasOldEffect: during a rolling upgrade, replicas of the former version apply the same entries.
// All must get the same state. The digests are those of release 0.2.0, and of 0.3.0 for format 13.
//
//test:short
func TestOldFormatHasOldEffect(t *testing.T) {
	retained := func(f *fixture) { // 100 retained sends, which wait while new retained messages come
		conn := f.open("s")
		c := &shoalpb.Subscribe{Client: "s", Conn: conn}
		for i := range 100 {
			c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: fmt.Sprintf("r/%d/#", i), Qos: 1})
			c.Replay = append(c.Replay, 1)
		}
		f.do(&shoalpb.Command{Subscribe: c})
		for i := range 100 {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{
				Topic: fmt.Sprintf("r/7/device/%d", i), Payload: []byte("x"), Qos: 1, Retain: true, Publisher: "p",
			}}})
		}
	}
	identifiers := func(f *fixture) { // a queue of limited bytes, and 128 filters that match
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{
			Client: "s", ExpiryS: 60, Window: 32, Limits: &shoalpb.QueueLimits{Bytes: 10_000},
		}}).Open.Conn
		c := &shoalpb.Subscribe{Client: "s", Conn: conn}
		for i := range 128 {
			name := ""
			for b := range 7 {
				name += [2]string{"a/", "+/"}[i>>b&1]
			}
			c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: name + "a", Qos: 1, Identifier: uint32(i) + 1})
		}
		f.do(&shoalpb.Command{Subscribe: c})
		for i := range 200 {
			f.append("a/a/a/a/a/a/a/a", i)
		}
	}
	for name, test := range map[string]struct {
		run    func(*fixture)
		format uint32
		want   string
	}{
		"replays in format 1":      {retained, logformat.FirstFormat, "861218a934adf97e"},
		"replays in format 12":     {retained, logformat.FormatTaken, "98e165eed58c72b9"},
		"identifiers in format 1":  {identifiers, logformat.FirstFormat, "3730d85b35922dea"},
		"identifiers in format 12": {identifiers, logformat.FormatTaken, "9157709127060a1a"},
		"replays in format 13":     {retained, logformat.FormatFlow, "d0d23521b6fd05fd"},
		"identifiers in format 13": {identifiers, logformat.FormatFlow, "e6f03500dfaa7959"},
	} {
		f := newFixture(t, New(testConfig()))
		f.format = test.format
		test.run(f)
		if sum := f.m.Digest(); hex.EncodeToString(sum[:8]) != test.want {
			t.Errorf("%s: %x, not %s", name, sum[:8], test.want)
		}
	}
}
