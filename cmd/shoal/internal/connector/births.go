package connector

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxBirthBytes bounds the births of a connector. They are in its session's row, which each checkpoint writes.
	maxBirthBytes = 16 << 20
	// rebirthInterval is the least time between two requests to one edge node.
	rebirthInterval = time.Minute
	// maxEdgeNodes bounds what is remembered about deaths and requests, because publishers choose the names.
	maxEdgeNodes = 10_000
	// birthLag is how old the births may be that name the aliases of a live message.
	birthLag = 5 * time.Second
)

// birthKeeper gives the Sparkplug B messages of a session their births, which it keeps in the connector's notes.
// The goroutine of the pump owns it. It is nil for a connector that does not read Sparkplug.
type birthKeeper struct {
	session         *Session
	requestsRebirth bool
	births          *sparkplug.Births
	// seen is the highest entry that has been examined.
	seen uint64
	// unsaved are the changes of the notes that are not committed yet.
	unsaved      []*shoalpb.ConnectorNote
	unsavedBytes int
	hasEvicted   bool
	// edgeNodes are by the hash of their birth's topic.
	edgeNodes map[uint64]edgeNode
	// dropped follows that of the session, and lostAt is when it last rose. Any birth may have been among those messages.
	dropped uint64
	lostAt  time.Time
}

type edgeNode struct {
	isDead  bool
	askedAt time.Time
}

func (d *Definition) readsSparkplug() bool { return MappingOf(d.Kind).Options.IsSparkplug() }

func loadBirths(ctx context.Context, s *Session) (*birthKeeper, error) {
	if !s.job.readsSparkplug() {
		return nil, nil
	}
	i, err := s.job.node.Inventory.ConnectorWithNotes(ctx, s.Client())
	if err != nil {
		return nil, fmt.Errorf("read its Sparkplug births: %w", err)
	}
	if i == nil || !s.isOwner(i) {
		return nil, session.ErrNotOwner
	}
	k := &birthKeeper{
		session: s, requestsRebirth: MappingOf(s.job.Kind).Options.RequestRebirth, births: sparkplug.NewBirths(maxBirthBytes), edgeNodes: map[uint64]edgeNode{},
		dropped: i.Session.Dropped,
	}
	for _, n := range i.State.Notes {
		k.births.Restore(sparkplug.Note{Key: n.Key, Value: n.Value})
	}
	return k, nil
}

// prepare sets the Birth of each message. It returns when the births in the batch are committed, so that they may
// leave the queue.
func (k *birthKeeper) prepare(ctx context.Context, batch []target.Message) error {
	if k == nil {
		return nil
	}
	if n := k.session.dropped.Load(); n > k.dropped {
		k.dropped, k.lostAt = n, time.Now()
	}
	prune := sync.OnceValue(func() error { return k.prune(ctx) })
	for i := range batch {
		m := &batch[i]
		t, ok := sparkplug.ParseTopic(m.Topic)
		if !ok || m.Birth != nil { // it was set aside, and has its own
			continue
		}
		if m.Birth = k.births.At(m.Seq, t); m.Seq <= k.seen {
			continue
		}
		if k.seen = m.Seq; k.requestsRebirth {
			k.watchEdgeNode(t, m)
		}
		if !t.IsBirth() {
			continue
		}
		if err := prune(); err != nil {
			return err
		}
		changes, evicted := k.births.Learn(m.Seq, t, m.Payload)
		k.hasEvicted = k.hasEvicted || evicted > 0
		if err := k.record(ctx, changes); err != nil {
			return err
		}
	}
	return k.commit(ctx)
}

// prune asks the shard where the queue begins: the acknowledgements of this owner may not be committed yet.
func (k *birthKeeper) prune(ctx context.Context) error {
	i, err := k.session.job.node.Inventory.Connector(ctx, k.session.Client(), 0, 0)
	if err != nil {
		return sessionError{fmt.Errorf("read its state: %w", err)}
	}
	return k.record(ctx, k.births.Prune(i.GetFirstSeq()))
}

func (k *birthKeeper) record(ctx context.Context, changes []sparkplug.Note) (err error) {
	for i := 0; i < len(changes) && err == nil; i++ {
		n := changes[i]
		k.unsaved = append(k.unsaved, &shoalpb.ConnectorNote{Key: n.Key, Value: n.Value})
		if k.unsavedBytes += len(n.Key) + len(n.Value); k.unsavedBytes >= commandBytes {
			err = k.commit(ctx)
		}
	}
	return err
}

func (k *birthKeeper) commit(ctx context.Context) error {
	if len(k.unsaved) == 0 {
		return nil
	}
	c := &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_NOTE, Notes: k.unsaved}
	k.unsaved, k.unsavedBytes = nil, 0
	return k.session.change(ctx, c)
}

// watchEdgeNode asks an edge node for its births if data show that one was missed, or the queue may have lost one.
func (k *birthKeeper) watchEdgeNode(t sparkplug.Topic, m *target.Message) {
	key := topic.Hash(t.OfNode("NBIRTH"))
	node := k.edgeNodes[key]
	switch {
	case t.Type == "NBIRTH" || t.Type == "NDEATH":
		node.isDead = !t.IsBirth()
	case t.IsData() && time.Since(node.askedAt) >= rebirthInterval && m.Received.After(node.askedAt) &&
		(node.isDead || node.askedAt.Before(k.lostAt) || lacksBirth(t, m)):
		node.askedAt = time.Now()
		request := &shoalpb.Message{Topic: t.OfNode("NCMD"), Payload: sparkplug.RebirthRequest(node.askedAt), Publisher: k.session.Client()}
		k.session.LimitExpiry(request)
		k.session.job.node.PublishQoS0(request)
	default:
		return
	}
	if len(k.edgeNodes) >= maxEdgeNodes {
		clear(k.edgeNodes)
		k.lostAt = time.Time{} // or all would be asked again and again
	}
	k.edgeNodes[key] = node
}

func lacksBirth(t sparkplug.Topic, m *target.Message) bool {
	p, err := sparkplug.Decode(m.Payload, m.Birth)
	return err == nil && (m.Birth == nil || p.CheckDeclared(t) != nil)
}

// pin returns an entry as it is to be set aside: see sparkplug.Pin.
func (k *birthKeeper) pin(e session.Delivery) session.Delivery {
	if t, ok := sparkplug.ParseTopic(e.Message.Topic); ok && k != nil {
		e.Message = shoalpb.Clone(e.Message)
		e.Message.Payload = sparkplug.Pin(t, e.Message.Payload, k.births.At(e.Seq, t))
	}
	return e
}

func (k *birthKeeper) notices() []target.Notice {
	if k == nil || !k.hasEvicted {
		return nil
	}
	return []target.Notice{{Level: target.Warning, Text: fmt.Sprintf(
		"its Sparkplug births have reached %d MiB, so it forgets some, first those of the largest edge nodes; give each group a connector of its own", maxBirthBytes>>20)}}
}

// shownBirth is a result of LatestBirth. The console asks for the same one each second.
type shownBirth struct {
	topic string
	at    time.Time
	birth sparkplug.Birth
}

// LatestBirth returns the birth for a live message on t, if a connector without a backlog knows it.
func (m *Manager) LatestBirth(ctx context.Context, t sparkplug.Topic) sparkplug.Birth {
	name, node := t.Birth(), t.OfNode("NBIRTH")
	if last := m.shownBirth.Load(); last != nil && last.topic == name && time.Since(last.at) < birthLag {
		return last.birth
	}
	found := &shownBirth{topic: name, at: time.Now()}
	for _, d := range m.definitions() {
		if found.birth != nil || !d.readsSparkplug() || !matchesAny(d.Topics, name) {
			continue
		}
		i, _ := m.node.Inventory.ConnectorWithNotes(ctx, clientOf(d.Name))
		if i == nil || i.OldestMs > uint64(birthLag.Milliseconds()) {
			continue
		}
		births := sparkplug.NewBirths(maxBirthBytes)
		for _, n := range i.State.Notes {
			if strings.HasSuffix(n.Key, name) || strings.HasSuffix(n.Key, node) {
				births.Restore(sparkplug.Note{Key: n.Key, Value: n.Value})
			}
		}
		found.birth = births.At(math.MaxUint64, t)
	}
	m.shownBirth.Store(found)
	return found.birth
}
