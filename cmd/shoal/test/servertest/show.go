package servertest

import (
	"fmt"

	"github.com/shoalmq/shoal/broker/packet"
)

// Show returns a packet as the history shows it.
func Show(p packet.Packet) string {
	flag := func(name string, on bool) string {
		if on {
			return ", " + name
		}
		return ""
	}
	switch p := p.(type) {
	case *packet.Connect:
		return fmt.Sprintf("CONNECT level %d%s%s", p.Version, flag("clean", p.CleanStart), flag("Will", p.Will != nil))
	case *packet.Connack:
		return fmt.Sprintf("CONNACK %v%s", p.Code, flag("session present", p.SessionPresent))
	case *packet.Publish:
		return fmt.Sprintf("PUBLISH %s #%d, QoS %d, id %d%s%s", p.Topic, numberIn(p.Payload), p.QoS, p.PacketID, flag("retain", p.Retain), flag("dup", p.Dup))
	case *packet.Ack:
		return fmt.Sprintf("%v id %d%s", p.Type, p.PacketID, flag(p.Code.String(), p.Code.Failed()))
	case *packet.Subscribe:
		return fmt.Sprintf("SUBSCRIBE %s, QoS %d", p.Subscriptions[0].Filter, p.Subscriptions[0].QoS)
	case *packet.Suback:
		return "SUBACK" + flag(p.Codes[0].String(), p.Codes[0].Failed())
	case *packet.Disconnect:
		return "DISCONNECT" + flag(p.Code.String()+" "+p.ReasonString, p.Code.Failed())
	case *packet.Unsubscribe:
		return "UNSUBSCRIBE " + p.Filters[0]
	case *packet.Unsuback:
		return "UNSUBACK"
	}
	return fmt.Sprintf("%T", p)
}
