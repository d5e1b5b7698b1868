package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// The ways in which a target that can be reached fails.
const (
	failsMessage   = "fails at one message"
	failsBatch     = "fails each batch with one message"
	omitsAnswer    = "never answers one message"
	failsAfterward = "stores messages and answers with an error"
	overQuota      = "is over its quota"
)

var blockingWays = []string{failsMessage, failsBatch, omitsAnswer, failsAfterward, overQuota}

// blocking is the state of these faults. The database's lock guards it.
type blocking struct {
	way string // "" for none
	// victim is the ID of the message that fails. No request has had it before, so no late one can store it.
	victim  string
	highest map[uint64]uint64 // of all requests, by incarnation
}

// blockingClient adds these faults to the database. The ledger lets only victims lose their place in the order, so it
// notices any other message that is set aside and sent again.
type blockingClient struct{ databaseClient }

func (c blockingClient) Check(ctx context.Context) error {
	return c.request(ctx, func(*database) error { return nil })
}

func (c blockingClient) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	x, err := c.databaseClient.Open(ctx, from)
	return blockingWriter{x, c.w, from}, err
}

type blockingWriter struct {
	target.Writer
	w    *world
	from target.Source
}

// fate returns the present fault, and the victim if the batch has it.
func (x blockingWriter) fate(batch []target.Message) (way string, victim uint64) {
	x.w.connector.database.with(func() {
		b, last := &x.w.connector.blocking, batch[len(batch)-1]
		if b.highest == nil {
			b.highest = map[uint64]uint64{}
		}
		if way = b.way; last.Seq > b.highest[x.from.Incarnation] {
			b.highest[x.from.Incarnation] = last.Seq
			if b.victim == "" && hasVictim(way) {
				b.victim = x.from.MessageID(last.Seq)
				x.w.noteRejected(last)
			}
		}
		if i := slices.IndexFunc(batch, func(m target.Message) bool { return b.victim != "" && x.from.MessageID(m.Seq) == b.victim }); i >= 0 {
			victim = batch[i].Seq
		}
	})
	return way, victim
}

func hasVictim(way string) bool {
	return way == failsMessage || way == failsBatch || way == omitsAnswer
}

func (x blockingWriter) Write(ctx context.Context, batch []target.Message) error {
	way, victim := x.fate(batch)
	failure := &target.Failure{Seq: victim, IsSuspect: true, Err: errors.New("the target " + way)}
	switch {
	case way == overQuota:
		failure.Seq, failure.IsSuspect = batch[0].Seq, false
	case victim == 0:
		if err := x.Writer.Write(ctx, batch); err != nil || way != failsAfterward {
			return err
		}
		failure.Seq = batch[0].Seq
	case way == failsBatch:
		failure.Seq = 0
	case way == omitsAnswer:
		worldtest.Pause(ctx, targetTimeout)
	}
	return failure
}

// blockConnector lets the target fail in one way for span, or until the operator has skipped the victim.
func (w *world) blockConnector(ctx context.Context, way string, span time.Duration) (isSkipped bool) {
	c, d := w.connector, w.connector.database
	w.Note("the target %s for up to %v", way, span.Round(time.Millisecond))
	c.pauses.Add(1)
	defer c.pauses.Add(-1)
	d.with(func() { c.blocking.way = way })
	defer d.with(func() {
		c.blocking.way, c.blocking.victim, d.excused = "", "", latest(d.excused, time.Now().Add(targetTimeout))
	})
	for end := time.Now().Add(span); !isSkipped && time.Now().Before(end) && worldtest.Pause(ctx, time.Second); {
		request := connector.Skip{Name: c.name}
		if d.with(func() { request.ID = c.blocking.victim }); request.ID == "" {
			continue
		}
		isSkipped = nil == w.operateConnector("skip "+request.ID, func(ctx context.Context, m *connector.Manager) error {
			done, err := m.Skip(ctx, request)
			if err == nil && !done.IsSetAside {
				w.Violate(inTarget, connectorClient, "skip says that the target has message %s", request.ID)
			}
			return err
		})
	}
	if isSkipped {
		w.Count("skips")
	}
	return isSkipped
}

// TestConnectorGetsPastFailures: the target fails in each way under load. The operator can skip each victim, and a
// bound on attempts sets aside no message that is stored, or that meets an outage.
func TestConnectorGetsPastFailures(t *testing.T) {
	set := usual(3, 1)
	set.connector = newConnectorRun(connectorStream(1, 1))
	set.connector.database.latency = 2 * time.Millisecond
	scenario(t, set, func(s scene) {
		s.connector.faults.Wait()
		for _, way := range blockingWays {
			version, span := uint64(2), 2*time.Second // with one attempt
			if hasVictim(way) {
				version, span = 1, time.Minute
			}
			for _, p := range s.processes() {
				p.Connectors().Define(s.definitions(p.Process, version))
			}
			time.Sleep(time.Second)
			if s.blockConnector(s.running, way, span) != hasVictim(way) {
				s.Violate(inTarget, connectorClient, "the target %s, and the operator cannot skip that", way)
			}
		}
	})
}
