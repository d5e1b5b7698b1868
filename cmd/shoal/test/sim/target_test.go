package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// targetTimeout is when a writer gives a request up, which may still arrive.
const targetTimeout = 3 * time.Second

// database is the model of a connector's target: it commits a batch and its position together. All nodes reach it, also
// those that are cut off from the others. It outlives a cluster. mu guards its fields.
type database struct {
	// fences: as in Kafka, a new writer makes the commits of earlier ones fail. Otherwise they take turns, as in PostgreSQL.
	fences  bool
	latency time.Duration // the longest time of a request or an answer, without faults

	mu   sync.Mutex
	rand *rand.Rand
	// positions are by incarnation. The real targets add the cluster's identifier, which would hide faults of a restore.
	positions map[uint64]uint64
	entries   map[entryID]entry
	writers   int // how many have opened
	away      bool
	flaky     bool // requests come late, and requests and answers get lost
	picky     bool // it rejects some entries
	// excused is until when the connector need not write: the end of the last fault.
	excused time.Time
	// advanced is when it last stored or rejected a new entry.
	advanced time.Time
}

type entryID struct{ incarnation, seq uint64 }

// entry is what the database has seen under a number, and whether it rejects that.
type entry struct {
	text     string
	rejected bool
}

func newDatabase(r *rand.Rand) *database {
	return &database{
		fences: oneIn(r, 2), latency: pick(r, 2*time.Millisecond, 50*time.Millisecond, 400*time.Millisecond),
		rand: fork(r), positions: map[uint64]uint64{}, entries: map[entryID]entry{},
	}
}

// with calls f with mu held.
func (d *database) with(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// databaseClient is the target.Target of one process.
type databaseClient struct {
	w *world
	p *servertest.Process
}

// request runs a transaction with the database's lock held. That happens even if the process has died or given up by then,
// like the commit of a frozen node that wakes up.
func (c databaseClient) request(ctx context.Context, transaction func(*database) error) error {
	if err := c.p.Alive.Err(); err != nil {
		return err
	}
	d := c.w.connector.database
	d.mu.Lock()
	there, back, fault := between(d.rand, 0, d.latency), between(d.rand, 0, d.latency), ""
	if d.flaky {
		fault = pick(d.rand, "", "", "", "lost requests", "lost answers", "lost answers", "late requests")
	}
	if fault == "late requests" {
		there = between(d.rand, time.Second, 12*time.Second)
		d.excused = latest(d.excused, time.Now().Add(there))
	}
	d.mu.Unlock()
	answer := make(chan error, 1)
	c.w.tasks.Go(func() {
		if !worldtest.Pause(c.w.running, there) {
			return
		}
		err := errors.New("the connection is cut")
		d.with(func() {
			if d.away || fault == "lost requests" {
				return
			}
			if result := transaction(d); fault != "lost answers" {
				err = result
			}
			if fault != "" {
				c.w.Count(fault)
			}
		})
		worldtest.Pause(c.w.running, back)
		answer <- err
	})
	select {
	case err := <-answer:
		return err
	case <-time.After(targetTimeout):
		return errors.New("no answer")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c databaseClient) Check(context.Context) error { return nil }

func (c databaseClient) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	x := &databaseWriter{client: c, incarnation: from.Incarnation}
	err := c.request(ctx, func(d *database) error {
		d.writers++
		x.number, x.position = d.writers, d.positions[x.incarnation]
		c.w.Record(connectorClient, "%s opens incarnation %x at position %d", c.p.Machine, x.incarnation, x.position)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return x, nil
}

type databaseWriter struct {
	client                databaseClient
	number                int
	incarnation, position uint64
}

func (x *databaseWriter) Position() (uint64, bool) { return x.position, true }
func (x *databaseWriter) Close()                   {}

func (x *databaseWriter) Write(ctx context.Context, batch []target.Message) error {
	var before uint64
	batch = slices.Clone(batch)
	err := x.client.request(ctx, func(d *database) error {
		if d.fences && x.number != d.writers {
			return errors.New("another writer has opened")
		}
		before = d.positions[x.incarnation]
		return x.commit(d, batch)
	})
	if err == nil {
		x.position = before
	}
	return err
}

// commit stores the messages above the position, or none if it rejects some.
func (x *databaseWriter) commit(d *database, batch []target.Message) error {
	w, position := x.client.w, d.positions[x.incarnation]
	w.Record(connectorClient, "%s writes the entries %d to %d at position %d", x.client.p.Machine, batch[0].Seq, batch[len(batch)-1].Seq, position)
	var rejected target.Rejections
	for i, m := range batch {
		if i > 0 && m.Seq <= batch[i-1].Seq {
			w.Violate(inTarget, connectorClient, "a batch has entry %d after %d", m.Seq, batch[i-1].Seq)
		}
		if x.see(d, m).rejected && m.Seq > position {
			rejected = append(rejected, target.Rejection{Seq: m.Seq, Reason: "the model rejects it"})
			w.noteRejected(m)
		}
	}
	if len(rejected) > 0 {
		return rejected
	}
	for _, m := range batch {
		if m.Seq > position {
			d.positions[x.incarnation], d.advanced = m.Seq, time.Now()
			w.noteWritten(m)
		}
	}
	return nil
}

// see returns the entry of a message, which has to be the same in every attempt.
func (x *databaseWriter) see(d *database, m target.Message) entry {
	id, text := entryID{x.incarnation, m.Seq}, fmt.Sprintf("%.8q on %s, received at %v", m.Payload, m.Topic, m.Received)
	e, known := d.entries[id]
	if !known {
		e = entry{text, d.picky && oneIn(d.rand, 30)}
		d.entries[id], d.advanced = e, time.Now()
	}
	if e.text != text {
		x.client.w.Violate(inTarget, connectorClient, "entry %d is %s, but it was %s", m.Seq, text, e.text)
	}
	return e
}
