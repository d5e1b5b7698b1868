package outbound

import (
	"log/slog"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Node has what processes and connections need from this node. It outlives both. Its fields do not change
// after link.New has returned, except the atomic ones.
type Node struct {
	Config         Config
	View           *routing.View
	Peers          *peers.Peers
	Leads          *leader.Leads
	RetainedReader *leader.Registers
	Replicas       *raftgroup.Replicas
	Dropped        *prometheus.CounterVec // by reason
	Events         *event.Recorder        // nil records nothing

	Local  atomic.Pointer[Local]
	Scarce atomic.Bool   // memory is scarce, see Links.Scarce
	Boot   atomic.Uint64 // present boot of the process, 0 if there is none or it is fenced

	// ToMember gives a message to another member of a Shared Subscription, because the first one may not
	// receive it.
	ToMember func(pick *shoalpb.Pick, m *shoalpb.Message)
	// Takes delivers a request's messages to this node's transient subscribers, and returns the answer.
	Takes func(*shoalpb.ForwardRequest) *shoalpb.ForwardReply
}

// Deliver passes m to this node's transient subscribers.
func (n *Node) Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) {
	if local := n.Local.Load(); local != nil {
		users := n.View.Users()
		if refused := (*local).Deliver(m, picks); refused != nil {
			n.passToOtherMembers(refused, m, users.LastEdit())
		}
	}
}

// Figures returns the numbers that the MQTT side counts, nil before it is attached.
func (n *Node) Figures() map[string]float64 {
	if local := n.Local.Load(); local != nil {
		return (*local).Figures()
	}
	return nil
}

// MayStore reports whether every shard that would store m has disk space. A message that
// deletes a retained message is always allowed, because it frees space.
func (n *Node) MayStore(m *shoalpb.Message, t *directory.Targets) bool {
	if !n.Config.Space.AnyFull() {
		return true
	}
	for _, s := range t.Shards {
		if s.QoS > 0 && n.Config.Space.IsFull(s.Group) {
			return false
		}
	}
	return n.MayRetain(m)
}

// MayRetain is like MayStore, but checks only the shard that would store m as the topic's
// retained message.
func (n *Node) MayRetain(m *shoalpb.Message) bool {
	return !m.Retain || len(m.Payload) == 0 || !n.Config.Space.IsFull(n.View.RegisterOf(m.Topic))
}

// Config has what links need from their node. It does not change.
type Config struct {
	Tasks *task.Set
	Log   *slog.Logger
	// Ready returns nil if clients can be served, and the reason if not.
	Ready func() error
	Space space
	// AwaitsDisk, if not nil, reports whether the cluster waits for a disk, or this node for its lease. Commands do not time out meanwhile.
	AwaitsDisk func() bool
	// MaxWillBytes bounds the payload of a Will; 0 for no bound.
	MaxWillBytes uint64
	// OpensRefused counts CONNECTs that admission refused. TakeoverAsked counts calls to other
	// nodes about connections whose session is taken over.
	OpensRefused, TakeoverAsked prometheus.Counter
}

// space reports which shards have no disk space.
type space interface {
	IsFull(group uint32) bool
	AnyFull() bool
}

// passToOtherMembers looks for other members of Shared Subscriptions, because no transient member on this
// node may receive m. m may be valid only during the call. askedAt is the last edit of the rules before the members were asked.
func (n *Node) passToOtherMembers(picks []*shoalpb.Pick, m *shoalpb.Message, askedAt uint64) {
	here := &shoalpb.Target{Node: n.Peers.Node(), Boot: n.Boot.Load()}
	if m.Qos == 0 {
		m = shoalpb.Clone(m)
	}
	edit := n.RulesEdit()
	for _, pick := range picks {
		if pick = sharemove.Under(edit, pick); edit == 0 || edit == askedAt {
			pick = shard.Without(here, pick)
		} else { // it is not known which rules have refused it
			pick = sharemove.Again(pick)
		}
		n.ToMember(pick, m)
	}
}

// RulesEdit returns shoalpb.Pick.RulesEdit for a refusal by the present rules.
func (n *Node) RulesEdit() uint64 { return n.View.Users().AgreedLastEdit() }

// SendGroups returns for each subscription where its retained send begins (see
// shard.PageRequest), 0 if it gets none (MQTT 5 §3.8.3.1, §4.8.2).
func (n *Node) SendGroups(subs []*shoalpb.Subscription) []uint32 {
	first := make([]uint32, len(subs))
	for i, s := range subs {
		if s.RetainHandling < 2 && !isShared(s.Filter) {
			first[i] = shard.AllRegisters
		}
	}
	return first
}
