package bridge

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// hopProperty is the User Property with which each bridge marks where a message comes from.
const hopProperty = "shoal-hop"

// place is a topic of a broker.
type place struct{ broker, topic string }

// nameOfBroker returns the name of the other broker in places. That of Shoal is its cluster's identifier. For others it
// is the bridge's own, because one address may mean different brokers at different sites.
func nameOfBroker(ack *packet.Connack, bridge target.Source) (name string, isShoal bool) {
	for _, p := range ack.UserProperties {
		if p.Key == session.ClusterProperty {
			return p.Value, true
		}
	}
	return bridge.Cluster + "/" + bridge.Connector, false
}

// errLoop means that a message has been at a place before, so nothing is lost if it stops.
var errLoop = errors.New("the message has been there before")

// addHop returns the properties of a message with the mark of the place that it leaves. A mark also depends on the
// payload, because a client may copy the properties of a request to its response.
func addHop(m *shoalpb.Message, from, to place) ([]byte, error) {
	h := fnv.New64a()
	h.Write(m.Payload)
	payload := h.Sum(nil)
	markOf := func(p place) packet.UserProperty {
		h.Reset()
		h.Write(payload)
		h.Write([]byte(p.broker + "\x00" + p.topic))
		return packet.UserProperty{Key: hopProperty, Value: strconv.FormatUint(h.Sum64(), 16)}
	}
	mark := markOf(from)
	if packet.FindUserProperty(m.Properties, hopProperty) != nil {
		parsed, _ := packet.ParseForward(m.Properties) // those of a decoded packet are valid
		hops := slices.DeleteFunc(parsed.UserProperties, func(p packet.UserProperty) bool { return p.Key != hopProperty })
		if slices.Contains(hops, mark) || slices.Contains(hops, markOf(to)) {
			return nil, errLoop
		}
		if len(hops) >= maxHops {
			return nil, fmt.Errorf("it has crossed %d bridges; do they form a ring in which its topic changes?", len(hops))
		}
	}
	added := packet.MessageProperties{UserProperties: []packet.UserProperty{mark}}
	return added.AppendForward(slices.Clip(m.Properties)), nil
}

func (r *relay) warnOfLoop(topic string) {
	r.warn("a bridge stops messages that return to where they have been: the bridges form a ring", "topic", fmt.Sprintf("%.200s", topic))
}
