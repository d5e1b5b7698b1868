package connector

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/nodetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fault is what becomes of a Write of the model.
type fault int

const (
	noFault fault = iota
	failsBeforeCommit
	failsAfterCommit
)

// model is a target with transactions and a position for each incarnation.
type model struct {
	mu        sync.Mutex
	rows      []target.Message
	positions map[uint64]uint64
	away      error  // the result of all calls, if not nil
	rejects   string // messages with this prefix are rejected, if it is not empty
	// before, if not nil, is called at the beginning of each Write, without the lock.
	before        func() fault
	opens, writes int
}

func (m *model) set(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func (m *model) Check(context.Context) error { return nil }

func (m *model) Open(_ context.Context, from target.Source) (target.Writer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.opens++; m.away != nil {
		return nil, fmt.Errorf("attempt %d: %w", m.opens, m.away)
	}
	return &modelWriter{m, from.Incarnation, m.positions[from.Incarnation]}, nil
}

type modelWriter struct {
	model                 *model
	incarnation, position uint64
}

func (w *modelWriter) Position() (uint64, bool) { return w.position, true }
func (w *modelWriter) Close()                   {}

func (w *modelWriter) Write(_ context.Context, batch []target.Message) error {
	m, outcome := w.model, noFault
	if m.before != nil {
		outcome = m.before()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.away != nil || outcome == failsBeforeCommit {
		return errors.New("the connection is cut")
	}
	w.position = m.positions[w.incarnation]
	batch = slices.DeleteFunc(slices.Clone(batch), func(x target.Message) bool { return x.Seq <= w.position })
	var rejected target.Rejections
	for _, x := range batch {
		if m.rejects != "" && strings.HasPrefix(string(x.Payload), m.rejects) {
			rejected = append(rejected, target.Rejection{Seq: x.Seq, Reason: "it is \xff" + m.rejects})
		}
	}
	if len(rejected) > 0 {
		return rejected
	}
	for _, x := range batch {
		m.rows, m.positions[w.incarnation] = append(m.rows, x), x.Seq
	}
	if m.writes++; outcome == failsAfterCommit {
		return errors.New("the answer to the commit is lost")
	}
	return nil
}

func (m *model) payloads() (list []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.rows {
		list = append(list, string(x.Payload))
	}
	return list
}

func TestMain(m *testing.M) { worldtest.Main(m) }

// rig is a real node with one connector, named "c", that writes to a model.
type rig struct {
	t      *testing.T
	node   *cluster.Node
	m      *Manager
	target *model
	log    lockedText
}

type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (x *lockedText) Write(p []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.text.Write(p)
}

func (x *lockedText) String() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.text.String()
}

// startRig returns when the connector has subscribed. prepare may change the model and the definition before.
func startRig(t *testing.T, prepare func(*rig, *Definition)) *rig {
	t.Helper()
	r := &rig{t: t, target: &model{positions: map[uint64]uint64{}}}
	var manager atomic.Pointer[Manager]
	r.node = nodetest.Open(t, worldtest.NewNetwork(1).Stack(nodetest.Host), func() ([]byte, error) { return manager.Load().Answer() })
	d := r.definition(1, "t/#")
	if prepare != nil {
		prepare(r, &d)
	}
	r.m = New(r.node, slog.New(slog.NewTextHandler(&r.log, nil)), t.TempDir(), []Definition{d})
	manager.Store(r.m)
	tasks := task.NewSet(context.Background())
	tasks.Run(r.m.Run)
	t.Cleanup(func() {
		tasks.Wait()
		if t.Failed() {
			t.Logf("the log has\n%s", &r.log)
		}
	})
	nodetest.Eventually(r.t, "the start", r.m.Starting)
	return r
}

func (r *rig) definition(hash uint64, topics ...string) Definition {
	return Definition{
		Name: "c", Topics: topics, Hash: hash, KindName: "model", Kind: Writing{r.target},
		Queue: &shoalpb.QueueLimits{Messages: DefaultQueuedMessages, Bytes: DefaultQueuedBytes},
	}
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// publish publishes messages one after the other.
func (r *rig) publish(topic string, qos uint32, payloads ...string) {
	r.t.Helper()
	for _, p := range payloads {
		r.must(r.node.Publish(r.t.Context(), &shoalpb.Message{Topic: topic, Qos: qos, Payload: []byte(p)}))
	}
}

func (r *rig) awaitStatus(what string, is func(Status) bool) (s Status) {
	r.t.Helper()
	nodetest.Eventually(r.t, what, func() (err error) {
		if s, err = r.m.Status(r.t.Context(), "c"); err == nil && !is(s) {
			err = fmt.Errorf("the status is %+v", s)
		}
		return err
	})
	return s
}

// awaitRows waits until the target has as many rows as want and the queue is empty, and compares the rows.
func (r *rig) awaitRows(want ...string) {
	r.t.Helper()
	r.awaitStatus(fmt.Sprint(len(want), " rows"), func(s Status) bool { return s.Queued == 0 && len(r.target.payloads()) >= len(want) })
	if got := r.target.payloads(); !slices.Equal(got, want) {
		r.t.Fatalf("the target has %d rows, not %d:\n%.999s\n%.999s", len(got), len(want), fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (r *rig) awaitLog(text string) {
	r.t.Helper()
	nodetest.Eventually(r.t, "the log", func() error {
		if !strings.Contains(r.log.String(), text) {
			return errors.New("it lacks " + text)
		}
		return nil
	})
}

// takeSessionAway ends the connector's link, as the loss of the node's lease does.
func (r *rig) takeSessionAway() { _, _ = r.node.Kick(context.Background(), clientOf("c")) }

// highestReceived returns the highest entry that the connector has got from its queue, 0 if it has no session.
func (r *rig) highestReceived() uint64 {
	j := r.m.currentJobs()[0]
	j.mu.Lock()
	s := j.session
	j.mu.Unlock()
	if s == nil {
		return 0
	}
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	return s.inbox.last
}
