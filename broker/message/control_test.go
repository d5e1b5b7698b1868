package message

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// TestFindControl: each string counts, and nothing that is binary.
func TestFindControl(t *testing.T) {
	text := rapid.StringOfN(rapid.RuneFrom([]rune("abcdefghijkl /ä温😀\r\u0085\uffff")), 1, 2, -1)
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.SliceOfN(text, 5, 5).Draw(t, "strings")
		p := packet.MessageProperties{
			HasPayloadFormat: true, PayloadFormat: 1, HasContentType: true, ContentType: s[1], ResponseTopic: s[2], CorrelationData: []byte{0, '\r'},
			UserProperties: []packet.UserProperty{{Key: "k", Value: "v"}, {Key: s[3], Value: s[4]}},
		}
		want, found := topic.FindControl(strings.Join(s, ""))
		if e := FindControl(s[0], p.AppendForward(nil)); (e != nil) != found || found && (e.Character != want || !IsControlReason(e.Error())) {
			t.Fatalf("%v, want %U", e, want)
		}
	})
}

func TestFindControlAllocatesNothing(t *testing.T) {
	block := (&packet.MessageProperties{UserProperties: []packet.UserProperty{{Key: "Größe", Value: "温度"}}}).AppendForward(nil)
	if n := testing.AllocsPerRun(10, func() { _ = FindControl("Küche/温度", block) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
