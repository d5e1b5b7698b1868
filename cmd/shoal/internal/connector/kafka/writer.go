package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// maxChunkBytes is just below the default of Kafka's max.message.bytes, which limits a batch of records.
const maxChunkBytes = 1_000_000

// maxPreparedBytes bounds the records in memory, which can be far larger than their messages.
const maxPreparedBytes = 16 << 20

// maxMissingTopics bounds writer.wasMissing, because publishers choose the names.
const maxMissingTopics = 10_000

// writer is owned by one goroutine.
type writer struct {
	cluster  *cluster
	from     target.Source
	producer *producer
	// position is the last Seq that Kafka has, and askedPosition was that when the last call began.
	// Without transactions, they count only what this writer has written.
	position, askedPosition uint64
	// chunkBytes limits the records of a transaction. It falls until it is below the topics' limits, so
	// only a record that is sent alone can be too large.
	chunkBytes int
	// isWritable has the topics that were looked up with success.
	isWritable map[string]bool
	// wasMissing has those that Kafka has not created. Waiting for them again would hold up each batch.
	wasMissing map[string]bool

	notices []target.Notice
	// inspected is when notices were made. raised is when it last asked for more replicas, with the result raiseErr.
	inspected, raised time.Time
	raiseErr          error
}

var (
	_ target.Pinger  = (*writer)(nil)
	_ target.Partial = (*writer)(nil)
	_ target.Noticer = (*writer)(nil)
)

// IsDelivered implements target.Partial. With transactions, the position tells the next writer.
func (w *writer) IsDelivered(seq uint64) bool {
	return w.cluster.Config.AtLeastOnce && seq <= w.position
}

// Position implements target.Writer.
func (w *writer) Position() (uint64, bool) {
	if w.cluster.Config.AtLeastOnce {
		return 0, false
	}
	return w.askedPosition, true
}

// Close implements target.Writer. The next writer or Kafka's timeout aborts an open transaction.
func (w *writer) Close() {
	if w.producer != nil {
		w.producer.close()
	}
}

// reconnect replaces the producer, which aborts its transaction, and reads the position.
func (w *writer) reconnect(ctx context.Context) error {
	w.Close()
	k := w.cluster
	patience, began := k.currentPatience(), time.Now()
	ctx, cancel := context.WithTimeout(ctx, patience.stretch(callTimeout))
	defer cancel()
	p, err := k.newProducer(ctx, w.from)
	if err != nil {
		return err
	}
	w.producer = p
	if k.Topic.IsConstant() {
		var problems map[string]error
		problems, err = prepareTopics(ctx, p.client, []string{k.Config.Topic}, nil)
		err = cmp.Or(err, problems[k.Config.Topic])
	}
	if err == nil && p.isTransactional {
		var position uint64
		if position, err = k.takeOver(ctx, p, w.from); err == nil {
			w.position = position
		}
	}
	if err != nil {
		w.Close()
		k.noteFailure(patience, began)
	}
	return err
}

// Write implements target.Writer.
func (w *writer) Write(ctx context.Context, batch []target.Message) error {
	w.askedPosition = w.position
	if time.Since(w.inspected) > inspectInterval {
		_ = w.Ping(ctx) // the records show whether Kafka works
	}
	for len(batch) > 0 && batch[len(batch)-1].Seq > w.position {
		entries, rejected, err := w.prepare(ctx, batch)
		if err == nil && len(rejected) == 0 {
			rejected, err = w.send(ctx, entries)
		}
		if err != nil {
			w.Close()
			return w.cluster.withoutPassword(err)
		}
		if len(rejected) > 0 {
			return rejected
		}
	}
	return nil
}

// prepare makes records of the first messages that Kafka does not have yet. It rejects those without a key
// or a topic that can be written.
func (w *writer) prepare(ctx context.Context, batch []target.Message) (entries []entry, rejected target.Rejections, err error) {
	entries = make([]entry, 0, len(batch))
	newTopics := map[string]bool{}
	spare := make([]kgo.Record, 0, len(batch))
	for i, size := 0, 0; i < len(batch) && size < maxPreparedBytes; i++ {
		if batch[i].Seq <= w.position {
			continue
		}
		e, err := w.cluster.newEntry(w.from, &batch[i], spare)
		spare, size = e.records[len(e.records):], size+e.size+e.overhead
		if err != nil {
			rejected = append(rejected, target.Rejection{Seq: batch[i].Seq, Reason: err.Error()})
			continue
		}
		for j := range e.records {
			if topic := e.records[j].Topic; !w.cluster.Topic.IsConstant() && !w.isWritable[topic] {
				newTopics[topic] = true
			}
		}
		entries = append(entries, e)
	}
	if len(newTopics) == 0 {
		return entries, rejected, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	problems, err := prepareTopics(ctx, w.producer.client, slices.Collect(maps.Keys(newTopics)), w.wasMissing)
	if err != nil {
		return nil, nil, err
	}
	if len(w.wasMissing) > maxMissingTopics {
		clear(w.wasMissing)
	}
	for _, e := range entries {
		for i := range e.records {
			topic := e.records[i].Topic
			if problem := problems[topic]; problem != nil {
				rejected = append(rejected, target.Rejection{Seq: e.seq, Reason: problem.Error()})
				w.wasMissing[topic] = errors.Is(problem, errNoTopic)
				break
			}
			w.isWritable[topic] = true
		}
	}
	slices.SortFunc(rejected, func(a, b target.Rejection) int { return cmp.Compare(a.Seq, b.Seq) })
	return entries, rejected, nil
}

// send commits entries in chunks. Kafka refuses a whole batch for one record, so send halves a chunk
// that is refused, until that record is alone.
func (w *writer) send(ctx context.Context, entries []entry) (target.Rejections, error) {
	for limit := w.chunkBytes; ; {
		for len(entries) > 0 && entries[0].seq <= w.position {
			entries = entries[1:]
		}
		if len(entries) == 0 {
			return nil, nil
		}
		n, size := 1, entries[0].size
		for ; n < len(entries) && size+entries[n].size <= limit; n++ {
			size += entries[n].size
		}
		err := w.commit(ctx, entries[:n])
		if err == nil {
			continue
		}
		if answer, ok := errors.AsType[*produceError](err); !ok || !isSuspect(err) || answer.topic == w.cluster.Config.PositionTopic {
			return nil, err
		}
		if n == 1 && !w.cluster.isRefusal(err) {
			return nil, &target.Failure{Seq: entries[0].seq, IsSuspect: true, Err: err}
		}
		if size = min(size, w.chunkBytes); n == 1 && (!isTooLarge(err) || size <= entries[0].largest) { // or its records go in smaller batches
			rejected := w.findRefused(ctx, entries, err)
			return rejected, w.reconnect(ctx)
		}
		if limit = size / 2; isTooLarge(err) {
			w.chunkBytes = limit
		}
		if err := w.reconnect(ctx); err != nil {
			return nil, err
		}
	}
}

func (w *writer) commit(ctx context.Context, chunk []entry) error {
	records := copyRecords(chunk...)
	w.producer.batchBytes = w.chunkBytes
	last := chunk[len(chunk)-1].seq
	if w.producer.isTransactional {
		records = append(records, w.cluster.positionRecord(w.from, last))
	}
	began := time.Now()
	if err := w.producer.commit(ctx, records...); err != nil {
		w.cluster.noteFailure(w.producer.patience, began)
		return err
	}
	w.position = last
	w.cluster.noteCommit(began)
	return nil
}

// findRefused returns the rejection of the first entry, and of the later ones that Kafka refuses too. It
// tries them in the transaction that has failed, which the caller aborts.
func (w *writer) findRefused(ctx context.Context, entries []entry, first error) target.Rejections {
	rejected := target.Rejections{newRejection(&entries[0], first)}
	if !w.producer.isTransactional {
		return rejected
	}
	w.producer.guard(ctx, func(ctx context.Context) error {
		for _, e := range entries[1:] {
			if isTooLarge(first) && (len(e.records) > 1 || e.size <= min(w.chunkBytes, entries[0].largest/2)) {
				continue
			}
			if err := w.producer.produce(ctx, copyRecords(e)...); w.cluster.isRefusal(err) {
				rejected = append(rejected, newRejection(&e, err))
			} else if err != nil {
				break // a later Write finds the others
			}
		}
		return nil
	})
	return rejected
}

func newRejection(e *entry, err error) target.Rejection {
	if answer, ok := errors.AsType[*produceError](err); ok && isTooLarge(err) {
		err = fmt.Errorf("a record of %d bytes is too large for topic %q; raise its max.message.bytes", e.largest, answer.topic)
	}
	return target.Rejection{Seq: e.seq, Reason: target.FullText(err)}
}
