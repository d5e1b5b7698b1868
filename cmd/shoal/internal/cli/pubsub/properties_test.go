package pubsub

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestProperties: each -D has its first word, and the others are arguments.
func TestProperties(t *testing.T) {
	p := properties{packets: []string{"publish", "PUBLISH", "will", "will", "connect"}}
	rest, err := p.parseArgs([]string{
		"user-property", "k", "v", "message-expiry-interval", "60", "content-type", "text/plain", "will-delay-interval", "5", "receive-maximum", "7", "rest",
	})
	if err != nil || !slices.Equal(rest, []string{"rest"}) {
		t.Errorf("rest %q, %v", rest, err)
	}
	var message packet.Publish
	var will packet.Will
	p.addToMessage(&message)
	p.addToWill(&will)
	ofMessage, err := packet.ParseForward(message.Forward)
	if err != nil || !slices.Equal(ofMessage.UserProperties, []packet.UserProperty{{Key: "k", Value: "v"}}) || !message.HasExpiry || message.MessageExpiry != 60 {
		t.Errorf("message %+v with %+v, %v", message, ofMessage, err)
	}
	ofWill, err := packet.ParseForward(will.Forward)
	if err != nil || ofWill.ContentType != "text/plain" || will.DelaySeconds != 5 || p.connect.ReceiveMaximum != 7 {
		t.Errorf("will %+v with %+v, %v, connect %+v", will, ofWill, err, p.connect)
	}
}
