// Package presence is a shard's list of the clients that have connected or disconnected, until these events are
// published to the subscribers of clients' statuses. A shard does not know who subscribes in the rest of the cluster.
// So its leader looks that up, and proposes an Announce for the oldest events. DESIGN.md has the reasons.
package presence

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strconv"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// List has the changes in the order in which they happened. They are numbered, so that a late Announce
// can be recognised.
type List struct {
	first uint64 // number of list[0]
	list  []*shoalpb.ClientStatus
}

// Add adds the latest change.
func (l *List) Add(s *shoalpb.ClientStatus) { l.list = append(l.list, s) }

// Take removes and returns the oldest change, nil if there is none.
func (l *List) Take() *shoalpb.ClientStatus {
	if len(l.list) == 0 {
		return nil
	}
	s := l.list[0]
	l.list[0] = nil
	l.list = l.list[1:]
	l.first++
	return s
}

// RemoveIf removes the changes of those clients for which leave returns true. The other changes get
// higher numbers, so an Announce whose subscribers were looked up before counts as late.
func (l *List) RemoveIf(leave func(client string) bool) {
	before := len(l.list)
	l.list = slices.DeleteFunc(l.list, func(s *shoalpb.ClientStatus) bool { return leave(s.Client) })
	l.first += uint64(before - len(l.list))
}

// Thin removes the changes that a later change of the same client has replaced, if many are waiting.
// This bounds the list while subscribers cannot be told and a client reconnects again and again. Thin
// runs each time that about as many changes were added as the list has. That depends only on the list,
// so all replicas do the same. Call it after Add.
func (l *List) Thin() {
	if !l.isDueForThinning() {
		return
	}
	later := make(map[string]int, len(l.list))
	for _, s := range l.list {
		later[s.Client]++
	}
	l.RemoveIf(func(client string) bool {
		later[client]--
		return later[client] > 0
	})
}

// ThinConnections is Thin, but removes only both changes of a connection that a later one has followed. So the changes of each
// client still alternate.
func (l *List) ThinConnections() {
	if !l.isDueForThinning() {
		return
	}
	latest, begun := make(map[string]uint64, len(l.list)), make(map[connection]bool, len(l.list))
	for _, s := range l.list {
		if latest[s.Client] = s.Conn; s.Online {
			begun[connection{s.Client, s.Conn}] = true
		}
	}
	before := len(l.list)
	l.list = slices.DeleteFunc(l.list, func(s *shoalpb.ClientStatus) bool {
		return begun[connection{s.Client, s.Conn}] && latest[s.Client] != s.Conn
	})
	l.first += uint64(before - len(l.list))
}

type connection struct {
	client string
	number uint64
}

func (l *List) isDueForThinning() bool {
	return len(l.list) >= thinThreshold && (l.first+uint64(len(l.list)))%(1<<(bits.Len(uint(len(l.list)))-1)) == 0
}

// First returns the number of the oldest change. If there is none, it is the number that the next
// one will get.
func (l *List) First() uint64 { return l.first }

// Len returns how many changes wait.
func (l *List) Len() int { return len(l.list) }

// Oldest returns at most this many changes, the oldest first. The result is valid until the next
// Take.
func (l *List) Oldest(most int) []*shoalpb.ClientStatus { return l.list[:min(most, len(l.list))] }

// Restore sets the state to what First and Oldest returned when it was written.
func (l *List) Restore(first uint64, list []*shoalpb.ClientStatus) { l.first, l.list = first, list }

const (
	// thinThreshold is how many changes wait before Thin removes some.
	thinThreshold = 1024

	// The payloads are what home automation systems expect of a device.
	online  = "online"
	offline = "offline"

	// The status of a disconnected client is retained as long as its session, but at least for
	// minOfflineRetention, so that programs that start a moment later see it. It is retained at most for
	// maxOfflineRetention, or clients that choose a new identifier each time would fill the registers.
	minOfflineRetention = time.Minute
	maxOfflineRetention = 24 * time.Hour

	// statusPayer is charged for all statuses, so that they never take all room for retained messages:
	// see package quota. No user has this hash, in all probability.
	statusPayer = 1

	userProperty = 0x26 // MQTT 5 §2.2.2.2
)

// Message returns what subscribers get. Its User Properties name the connection and the node. With
// QoS 2, each subscriber chooses what it needs.
func Message(s *shoalpb.ClientStatus) *shoalpb.Message {
	m := &shoalpb.Message{Topic: topic.OfStatus(s.Client), Payload: []byte(offline), Qos: 2, Retain: true, Payer: statusPayer}
	if s.Online {
		m.Payload = []byte(online)
	}
	m.Properties = appendProperty(m.Properties, "connection", strconv.FormatUint(s.Conn, 10))
	m.Properties = appendProperty(m.Properties, "node", s.Node)
	return m
}

// AddDetails adds the client to the result of Message, and what is known of its user, its address and the reason.
func AddDetails(m *shoalpb.Message, s *shoalpb.ClientStatus) {
	_, client := topic.SplitTenant(s.Client) // the topic names the tenant
	for _, p := range [...][2]string{{"client", client}, {"user", s.User}, {"address", s.Address}, {"reason", s.Reason}} {
		if p[1] != "" {
			m.Properties = appendProperty(m.Properties, p[0], p[1])
		}
	}
}

// Retained returns the message for the register of the status. m is the result of Message.
func Retained(s *shoalpb.ClientStatus, m *shoalpb.Message) *shoalpb.Message {
	if s.Online {
		return m
	}
	kept := min(max(time.Duration(s.ExpiryS)*time.Second, minOfflineRetention), maxOfflineRetention)
	ms := uint64(kept.Milliseconds())
	return &shoalpb.Message{Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, Qos: m.Qos, Retain: true, Payer: m.Payer, ExpiryMs: &ms}
}

func appendProperty(dst []byte, name, value string) []byte {
	dst = append(dst, userProperty)
	for _, text := range []string{name, value} {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(text)))
		dst = append(dst, text...)
	}
	return dst
}
