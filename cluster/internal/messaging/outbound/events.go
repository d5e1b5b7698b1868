package outbound

import (
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// NoteTargets records the targets of a message as events, if a trace is running. It always remembers a
// message that comes from no MQTT client, because the broker has not seen it.
func (n *Node) NoteTargets(m *shoalpb.Message, t *directory.Targets) {
	if m.Publisher == "" || session.IsConnector(m.Publisher) {
		n.Events.NotePublished(event.Publication{Topic: m.Topic, Client: m.Publisher, QoS: uint8(m.Qos), Retain: m.Retain, Expires: m.ExpiryMs != nil}, time.Now())
		if m.Retain && len(m.Payload) == 0 {
			n.Events.Note(event.Event{Kind: event.Clear, Client: m.Publisher, Topic: m.Topic, QoS: uint8(m.Qos), Retain: true})
		}
	}
	if !n.Events.WatchesPublish(m.Publisher, m.Topic) {
		return
	}
	e := event.Event{Kind: event.Match, Client: m.Publisher, Topic: m.Topic, QoS: uint8(m.Qos), Reason: "nobody subscribes to this topic"}
	var to []string
	for _, s := range t.Shards {
		to = append(to, shoalpb.GroupName(s.Group))
	}
	for _, x := range t.Nodes {
		to = append(to, "node "+x.Node)
	}
	if len(to) > 0 {
		e.Reason = fmt.Sprintf("subscribers in %s", strings.Join(to, ", "))
	}
	n.Events.Note(e)
	e.Kind, e.Reason = event.Forward, ""
	for _, x := range t.Nodes {
		if x.Node != n.Peers.Node() {
			e.Target = x.Node
			n.Events.Note(e)
		}
	}
}

func (n *Node) lose(reason loss.Reason, m *shoalpb.Message) {
	drops.Lose(n.Dropped, n.Events, reason, "", m)
}
