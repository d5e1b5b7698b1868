package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// inTarget is the promise of connectors. The ledger reports losses, duplicates and order as for any subscriber.
	inTarget = "each queued message reaches the target once"
	// connectorClient is the connector's name in the history.
	connectorClient = "connector"
	// restoredTopics are what clients publish to in a cluster that is restored from a backup.
	restoredTopics = "restored/"
	// longestBackoff is how long a connector may wait before it tries again.
	longestBackoff = 5 * time.Second
)

// connectorStream returns the random numbers for the connector of a seed. Its other choices do not depend on them.
func connectorStream(seed, part uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1<<32+part)) }

// connectorRun is the connector of one cluster: the real one, with a model as its target.
type connectorRun struct {
	name     string
	database *database
	blocking blocking
	// former is the ledger of the cluster whose backup this one gets, or nil.
	former *servertest.Ledger
	// rand belongs to faults while they run.
	rand   *rand.Rand
	faults *task.Set
	// pauses counts the operator's pauses that may be in force.
	pauses atomic.Int32

	// written is what the target has got.
	written atomic.Pointer[servertest.Reader]
	// restored has each *servertest.Message of former that was written.
	restored sync.Map
}

func newConnectorRun(r *rand.Rand) *connectorRun {
	c := &connectorRun{database: newDatabase(r), rand: r}
	// A new shard takes the highest slots, so the connector moves with most seeds.
	for lowest := pick(r, 0, directory.Slots*15/16, directory.Slots*15/16); c.name == "" || directory.Slot(session.ConnectorPrefix+c.name) < lowest; {
		c.name = fmt.Sprint("c", r.IntN(1e6))
	}
	return c
}

// connectorAfterRestore returns the connector for the cluster that gets a backup of this one, nil if this one has none.
func (w *world) connectorAfterRestore() *connectorRun {
	c := w.connector
	if c == nil {
		return nil
	}
	c.database.with(func() {
		for incarnation := range c.database.positions {
			c.database.positions[incarnation] += 1e6 // the cluster has gone on for long after the backup
		}
	})
	return &connectorRun{name: c.name, database: c.database, former: w.ledger, rand: c.rand}
}

// definitions returns a version of a node's configuration. All versions have the topics of the load.
func (w *world) definitions(p *servertest.Process, version uint64) []connector.Definition {
	if w.connector == nil {
		return w.bridgeDefinitions(p)
	}
	return []connector.Definition{{
		Name: w.connector.name, Topics: []string{"t/#", "t/+/+", restoredTopics + "#", fmt.Sprint("unused/", version)}, Hash: version,
		Queue:    &shoalpb.QueueLimits{Messages: connector.DefaultQueuedMessages, Bytes: connector.DefaultQueuedBytes},
		KindName: "model", Kind: connector.Writing{Target: blockingClient{databaseClient{w, p}}}, MaxAttempts: int(version - 1),
	}}
}

// expectWrites makes the ledger expect in the target what is published from now on. All nodes are ready.
func (w *world) expectWrites() {
	filter := "t/#"
	if w.connector.former != nil {
		filter = restoredTopics + "#"
	}
	r := w.ledger.NewReader(servertest.Reader{Name: connectorClient, Filter: filter, QoS: 2})
	r.Subscribed()
	w.connector.written.Store(r)
}

// beginConnector begins the checks and the faults of the connector, if there is one. All nodes are ready.
func (w *world) beginConnector() {
	c := w.connector
	if c == nil {
		return
	}
	w.expectWrites()
	w.Note("connector %s has a target with a latency of up to %v; it fences: %v", c.name, c.database.latency, c.database.fences)
	c.database.with(func() { c.database.picky = true })
	c.faults = task.NewSet(w.running)
	c.faults.Run(w.disturbConnector)
	w.tasks.Go(func() {
		w.watchConnector()
		c.faults.Wait()
	})
}

// packetOf returns a message of the target as the ledger knows it.
func packetOf(m target.Message) *packet.Publish {
	return &packet.Publish{Topic: []byte(m.Topic), QoS: packet.QoS(m.QoS), Payload: m.Payload}
}

// isRestored reports whether a message was published in the former cluster, or is the empty one that deletes its retained message.
func (c *connectorRun) isRestored(m target.Message) bool {
	return c.former != nil && !strings.HasPrefix(m.Topic, restoredTopics)
}

// noteRejected records that a message will be set aside. It loses its place in the order.
func (w *world) noteRejected(x target.Message) {
	if c := w.connector; !c.isRestored(x) {
		if m := w.ledger.Find(connectorClient, packetOf(x)); m != nil {
			c.written.Load().SetAside(m)
		}
	}
	w.Count("rejections")
}

// noteWritten records a committed row.
func (w *world) noteWritten(x target.Message) {
	c, p := w.connector, packetOf(x)
	w.Record(connectorClient, "entry %d is %v", x.Seq, servertest.Show(p))
	w.Count("rows")
	if !c.isRestored(x) {
		c.written.Load().Received(nil, p)
	} else if len(x.Payload) > 0 {
		m := c.former.Find(connectorClient, p)
		if _, again := c.restored.Swap(m, true); again && p.QoS == packet.QoS2 {
			w.Violate(backups, connectorClient, "the connector writes %s twice after the restore", m)
		}
	}
}

// disturbConnector lets the target fail and the operator act, one after the other, until ctx ends.
func (w *world) disturbConnector(ctx context.Context) {
	c := w.connector
	d, r := c.database, c.rand
	// Short gaps let these faults meet those of the nodes. Long ones show whether the connector goes on.
	for gap := pick(r, 2*time.Second, 25*time.Second); worldtest.Pause(ctx, between(r, 0, pick(r, 2*time.Second, gap))); {
		span := between(r, 0, pick(r, time.Second, 15*time.Second))
		fault := func(what string, is *bool) {
			w.Note("the target %s for %v", what, span.Round(time.Millisecond))
			d.with(func() { *is, d.excused = true, latest(d.excused, time.Now().Add(span+targetTimeout)) })
			worldtest.Pause(ctx, span)
			d.with(func() { *is = false })
		}
		switch r.IntN(9) {
		case 0:
			fault("is away", &d.away)
		case 1, 2, 3:
			fault("is flaky", &d.flaky)
		case 4:
			w.pauseConnector(ctx, span)
		case 5:
			_ = w.retrySetAside() // the history has the error
		case 6:
			version := 1 + r.Uint64N(3)
			for _, p := range w.processes() {
				w.Note("%s reads version %d of the connector", p, version)
				p.Connectors().Define(w.definitions(p.Process, version))
				worldtest.Pause(ctx, span/8)
			}
		case 7, 8:
			w.blockConnector(ctx, pick(r, blockingWays...), span)
		}
	}
}

// operateConnector runs a command of shoal connector.
func (w *world) operateConnector(what string, f func(context.Context, *connector.Manager) error) error {
	return w.command(w.connector.rand, "connector "+what, func(ctx context.Context, p *process) error { return f(ctx, p.Connectors()) })
}

func (w *world) pauseConnector(ctx context.Context, span time.Duration) {
	c := w.connector
	c.pauses.Add(1)
	err := w.operateConnector("pause", func(ctx context.Context, m *connector.Manager) error {
		_, err := m.Pause(ctx, c.name)
		return err
	})
	worldtest.Pause(ctx, span)
	for w.resumeConnector() != nil {
		if !worldtest.Pause(ctx, time.Second) {
			return
		}
	}
	if err == nil { // a pause that has failed may take effect at any time
		c.database.with(func() { c.database.excused = latest(c.database.excused, time.Now()) })
		c.pauses.Add(-1)
	}
}

func (w *world) resumeConnector() error {
	return w.operateConnector("resume", func(ctx context.Context, m *connector.Manager) error {
		_, err := m.Resume(ctx, w.connector.name)
		return err
	})
}

func (w *world) retrySetAside() error {
	return w.operateConnector("retry", func(ctx context.Context, m *connector.Manager) error {
		_, err := m.Retry(ctx, connector.Selection{Name: w.connector.name, All: true})
		return err
	})
}

// watchConnector checks that the connector goes on whenever it has acknowledged messages, the target works, and the cluster
// has to serve.
func (w *world) watchConnector() {
	c := w.connector
	for worldtest.Pause(w.running, time.Second) && !w.HasFailed() {
		first, asked := c.written.Load().LongestAwaited()
		c.database.with(func() { asked = latest(latest(asked, c.database.advanced), c.database.excused.Add(longestBackoff)) })
		if first != nil && c.pauses.Load() == 0 && slices.ContainsFunc(w.ready(), func(p *process) bool { return w.isOverdue(p, asked, replayAnswers) }) {
			w.Violate(inTarget, connectorClient, "the connector lacks %s, and has written nothing since %s", first, w.Clock(asked))
		}
	}
}

// settleConnector ends the load and the faults of the connector, if there is one, and waits until it has no messages.
func (l *load) settleConnector() {
	w, c := l.w, l.w.connector
	if c == nil {
		return
	}
	c.faults.Wait()
	l.End()
	c.database.with(func() { c.database.picky = false })
	w.awaitConnector()
	// The target has lost nothing, and no cluster has been rolled back.
	for _, text := range []string{"has lost committed messages", "ahead of its queue", "a connector loses messages"} {
		if w.HasLogged(text) {
			w.Violate(inTarget, connectorClient, "a node logs %q", text)
		}
	}
}

// awaitConnector resumes the connector and sends again what is set aside, until it runs and has no messages.
func (w *world) awaitConnector() {
	err := until(2*time.Minute, func() error {
		var s connector.Status
		err := w.operateConnector("show", func(ctx context.Context, m *connector.Manager) (err error) {
			s, err = m.Status(ctx, w.connector.name)
			return err
		})
		switch {
		case err != nil:
			return err
		case s.State == connector.Paused:
			err = w.resumeConnector()
		case s.SetAside > 0:
			err = w.retrySetAside()
		case s.State == connector.Running && s.Queued == 0:
			return nil
		}
		return errors.Join(err, fmt.Errorf("the connector is %s (%s), with %d queued messages and %d set aside", s.State, s.Reason, s.Queued, s.SetAside))
	})
	if err != nil {
		w.Violate(inTarget, connectorClient, "after two minutes without faults, %v", err)
	}
}

// checkRestoredConnector publishes new messages in a restored cluster, if it has a connector. These have to be written,
// and so do those that were acknowledged before the backup began, unless they were written when it ended.
func (w *world) checkRestoredConnector(old *world, file *backupFile) {
	c := w.connector
	if c == nil {
		return
	}
	c.faults.Wait()
	c.pauses.Add(1) // the backup may have a pause
	l := w.newLoad()
	defer l.stop()
	for _, qos := range []packet.QoS{packet.QoS1, packet.QoS2} {
		name := fmt.Sprint("newcomer", qos)
		l.Add(c.rand, servertest.Role{Name: name, Version: packet.V5, Topic: restoredTopics + name, QoS: qos})
	}
	time.Sleep(5 * time.Second)
	if l.settleConnector(); !w.HasFailed() {
		l.drain()
		w.awaitConnector()
	}
	for _, m := range old.connector.written.Load().QueuedDuring(file.began, file.ended) {
		if _, ok := c.restored.Load(m); !ok {
			w.ViolateAt(backups, old.ledger.OwedSince(m), []string{connectorClient, m.Publisher}, "the backup lacks %s for the connector", m)
			return
		}
	}
}
