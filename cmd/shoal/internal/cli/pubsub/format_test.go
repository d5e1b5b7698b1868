package pubsub

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestFormat: what TestLikeMosquitto cannot compare, because it changes with the time, or because
// Mosquitto is wrong: it prints half of a payload for %10x.
func TestFormat(t *testing.T) {
	at := time.Date(2026, 1, 4, 15, 4, 5, 6000, time.FixedZone("CET", 3600)) // a Sunday
	m := &receivedMessage{Publish: &packet.Publish{Topic: []byte("a/b"), Payload: []byte("xyz"), QoS: 1, PacketID: 9}, at: at}
	for _, tc := range []struct{ format, want string }{
		{"%I %U", "2026-01-04T15:04:05+0100 1767535445.000006000"},
		{"@Y-@m-@d @H:@M:@S.@N @z", "2026-01-04 15:04:05.000006000 +0100"},
		{"@a @A @b @B @y @j @I @l @k @p @P", "Sun Sunday Jan January 26 004 03  3 15 PM pm"},
		{"@u @w @U @W @V @G @g @C @s @@", "7 0 01 00 01 2026 26 20 1767535445 @"},
		{"@D|@F|@R|@T|@c", "01/04/26|2026-01-04|15:04|15:04:05|Sun Jan  4 15:04:05 2026"},
		{"%j", `{"tst":"2026-01-04T15:04:05.000006+0100","topic":"a/b","qos":1,"retain":0,"payloadlen":3,"mid":9,"payload":"xyz"}`},
		{"%J", `{"tst":"2026-01-04T15:04:05.000006+0100","topic":"a/b","qos":1,"retain":0,"payloadlen":3,"mid":9,"payload":"xyz"}`}, // no JSON
		{"%10x|%-8X|%3x", "    78797a|78797A  | 78"},
	} {
		f, err := parseFormat(tc.format)
		if err != nil {
			t.Fatal(err)
		}
		var got []byte
		for _, part := range f {
			got = part(got, m)
		}
		if string(got) != tc.want {
			t.Errorf("%s: got  %s\nwant %s", tc.format, got, tc.want)
		}
	}
}
