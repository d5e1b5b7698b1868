package delivery

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/packet"
)

// Whatever is sent, and whatever becomes too large to be sent with a new alias: the client
// can tell the topic of each packet.
func TestGivenAliases(t *testing.T) {
	if newGivenAliases(0) != nil || (*givenAliases)(nil).Bytes() != 0 {
		t.Error("a client that takes no alias has some")
	}
	rapid.Check(t, func(t *rapid.T) {
		given := newGivenAliases(uint16(rapid.IntRange(1, 4).Draw(t, "maximum")))
		var client TakenAliases
		bytes := 0
		t.Repeat(map[string]func(*rapid.T){"publish": func(t *rapid.T) {
			topic := fmt.Sprint("a/topic/", rapid.IntRange(0, 8).Draw(t, "topic"))
			p := packet.Publish{Topic: []byte(topic)}
			fresh := given.Apply(&p)
			if fresh && rapid.Bool().Draw(t, "sent") {
				bytes += given.Keep(&p)
				client.Set(p.TopicAlias, string(p.Topic))
			}
			if got := string(p.Topic); got != topic && (got != "" || client.Name(p.TopicAlias) != topic) {
				t.Fatalf("alias %d is %q to the client, want %q", p.TopicAlias, client.Name(p.TopicAlias), topic)
			}
			if given.Bytes() != bytes {
				t.Fatalf("the topics take %d bytes, and have grown to %d", given.Bytes(), bytes)
			}
		}})
	})
}

func TestTakenAliases(t *testing.T) {
	var a TakenAliases
	if a.Name(0) != "" || a.Name(1) != "" {
		t.Error("there is an alias that nobody has set")
	}
	if grown := a.Set(3, "abc") + a.Set(1, "a") + a.Set(3, "ab"); grown != 3 || a.Bytes() != 3 {
		t.Errorf("grown by %d to %d, want 3", grown, a.Bytes())
	}
	if a.Name(3) != "ab" || a.Name(2) != "" || a.Name(4) != "" {
		t.Errorf("aliases %q", a.names)
	}
}
