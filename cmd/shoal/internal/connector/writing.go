package connector

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

// Writing is the Kind that writes a connector's queue to a target in batches.
type Writing struct{ target.Target }

var _ Kind = Writing{}

// CheckFiles implements Kind.
func (k Writing) CheckFiles() error {
	if c, ok := k.Target.(target.FileChecker); ok {
		return c.CheckFiles()
	}
	return nil
}

// CopiesRetained implements Kind.
func (Writing) CopiesRetained() bool { return false }

// Run implements Kind.
func (k Writing) Run(ctx context.Context, s *Session) error {
	births, err := loadBirths(ctx, s)
	if err != nil {
		return err
	}
	p := &pump{session: s, target: k.Target, births: births, batchLimit: firstBatchMessages}
	for {
		s.awaitResume(ctx)
		err := ctx.Err()
		if err == nil {
			err = p.connectAndWrite(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, new(sessionError)):
			return err
		case err != nil && !errors.Is(err, errSkip):
			s.failed(err)
			s.sleep(ctx, p.nextBackoff(err))
		}
	}
}

// pump moves the entries of a session to a target. One goroutine owns it.
type pump struct {
	session *Session
	target  target.Target
	births  *birthKeeper
	// pending are the entries that are neither written nor set aside, ascending.
	pending []session.Delivery
	batch   []target.Message // reused
	// batchLimit falls when a batch fails or is slow, so that such a target still completes some.
	batchLimit int
	// cut is the size of the current batch before any rejections, and others is what they have left of it.
	cut, others int
	lastBatch   time.Time     // when it began
	backoff     time.Duration // 0 after a batch that has succeeded
	// shortestBatch stands for the round trip of a Writer that does not tell it.
	shortestBatch time.Duration
	// awaitsRestore: it has seen or raised the alarm for a vanished table.
	awaitsRestore bool
}

// within calls a target with a deadline.
func within(parent context.Context, limit time.Duration, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(parent, limit)
	defer cancel()
	err := call(ctx)
	if err != nil && ctx.Err() != nil && parent.Err() == nil {
		return fmt.Errorf("the target has not answered within %v: %w", limit, err)
	}
	return err
}

// connectAndWrite writes batches with one Writer. It returns nil at MustDisconnect.
func (p *pump) connectAndWrite(ctx context.Context) error {
	s := p.session
	s.files = s.job.readFiles()
	w, err := p.open(ctx)
	if err != nil {
		if !s.blame.isSuspect { // a suspect may be what brings the target down
			s.endBlame(s.blame.seq, skipUnknown)
		}
		return err
	}
	defer w.Close()
	if stepper, ok := w.(target.Stepper); ok {
		stepper.OnStep(func() { s.job.stepped.Store(new(time.Now())) })
	}
	if err := p.checkPosition(ctx, w); err != nil {
		return err
	}
	if err := p.giveUp(ctx, w); err != nil {
		return err
	}
	if len(p.pending) == 0 || p.backoff == 0 { // after a failed batch, only another batch shows that the target works
		s.works()
	}
	for err == nil {
		p.readNotices(w)
		switch n := p.awaitBatch(ctx); {
		case n > 0:
			if err = p.claim(ctx, w, p.pending[n-1].Seq); err == nil {
				err = p.write(ctx, w, p.pending[:n])
			}
		case ctx.Err() != nil || s.MustDisconnect():
			return ctx.Err()
		default:
			err = p.ping(ctx, w)
		}
	}
	return err
}

// giveUp sets the Blocker aside if that is due. w must be new: only its position shows whether a failed attempt has
// stored the message after all.
func (p *pump) giveUp(ctx context.Context, w target.Writer) error {
	s, seq := p.session, p.session.blame.seq
	if position, known := w.Position(); known && position >= seq {
		s.endBlame(seq, skipDelivered)
	}
	reason, ok := s.GivesUp(seq)
	if !ok {
		return nil
	}
	i := indexOf(p.pending, seq)
	err := p.setAside(ctx, p.pending[i:i+1], target.Rejections{{Seq: seq, Reason: reason}})
	if err == nil {
		p.backoff = 0
	} else if !errors.As(err, new(sessionError)) { // there is no room, but the target may take it by now
		s.failed(err)
		return nil
	}
	return err
}

func indexOf(entries []session.Delivery, seq uint64) int {
	return slices.IndexFunc(entries, func(e session.Delivery) bool { return e.Seq == seq })
}

// ping tests the target of an idle connector.
func (p *pump) ping(ctx context.Context, w target.Writer) error {
	test := p.target.Check
	if pinger, ok := w.(target.Pinger); ok {
		test = pinger.Ping
	}
	err := p.call(ctx, pingTimeout, test)
	if err == nil {
		p.backoff = 0
	}
	return err
}

// awaitBatch returns how many of the pending entries are the next batch. It returns 0 if ctx ends, at
// MustDisconnect, or after pingInterval without entries.
func (p *pump) awaitBatch(ctx context.Context) int {
	s := p.session
	var due <-chan time.Time
	idle := time.After(pingInterval)
	for ctx.Err() == nil && !s.MustDisconnect() {
		if p.others > 0 { // without new entries: these may be rejected too, and the others would be rolled back again
			return p.others
		}
		n, full := p.cutBatch()
		if !full {
			p.pending = s.inbox.take(p.pending)
			n, full = p.cutBatch()
		}
		wait := batchInterval - time.Since(p.lastBatch)
		if full || n > 0 && wait <= 0 {
			p.cut = n
			return n
		}
		if n > 0 && due == nil {
			due, idle = time.After(wait), nil
		}
		select {
		case <-due:
			due = nil
		case <-idle:
			return 0
		case <-s.inbox.arrived:
		case <-s.stateChanged:
		case <-ctx.Done():
		}
	}
	return 0
}

// cutBatch returns how many of the pending entries fit into a batch, and whether they fill it. The Blocker goes alone.
func (p *pump) cutBatch() (n int, full bool) {
	bytes := 0
	for ; n < len(p.pending) && n < p.batchLimit && bytes < batchBytes; n++ {
		if p.pending[n].Seq == p.session.blame.seq {
			return max(n, 1), true
		}
		bytes += sizeOf(p.pending[n].Message)
	}
	return n, n == p.batchLimit || bytes >= batchBytes
}

// write writes the first pending entries and acknowledges them, or sets those aside that the target rejects.
func (p *pump) write(ctx context.Context, w target.Writer, entries []session.Delivery) error {
	s := p.session
	p.batch, p.lastBatch, p.others = p.batch[:0], time.Now(), 0
	bytes := 0
	for i := range entries {
		bytes += sizeOf(entries[i].Message)
		p.batch = append(p.batch, messageOf(&entries[i]))
		p.batch[i].MaxRowsBytes = s.job.MaxRowsBytes
	}
	if err := p.births.prepare(ctx, p.batch); err != nil {
		return err
	}
	attempt, cancel := s.untilSkip(ctx)
	defer cancel(nil)
	err := p.call(attempt, writeTimeout+target.TransferTime(target.Expansion*bytes), func(ctx context.Context) error { return w.Write(ctx, p.batch) })
	clear(p.batch)
	var rejections target.Rejections
	if errors.As(err, &rejections) {
		return p.setAside(ctx, entries, rejections)
	}
	if err != nil {
		if attempt.Err() != nil {
			err = context.Cause(attempt)
		} else {
			p.narrow(entries, err)
		}
		p.finishDelivered(w)
		return err
	}
	if err := p.checkBehind(ctx, w); err != nil {
		return err
	}
	for i := range entries {
		s.Link.Ack(entries[i].Seq)
		s.endBlame(entries[i].Seq, skipDelivered)
	}
	s.written = max(s.written, entries[len(entries)-1].Seq)
	s.job.written.Add(uint64(len(entries)))
	p.pending = slices.Delete(p.pending, 0, len(entries))
	p.notePace(w, time.Since(p.lastBatch))
	p.batchLimit, p.backoff = nextBatchLimit(p.batchLimit, p.cut, time.Since(p.lastBatch)), 0
	s.works()
	return nil
}

// narrow blames the entry at which a batch has failed. If that is not known, it halves the next batch.
func (p *pump) narrow(entries []session.Delivery, err error) {
	failure := new(target.Failure)
	errors.As(err, &failure)
	if i := indexOf(entries, failure.Seq); i >= 0 || len(entries) == 1 {
		p.session.Blame(&entries[max(i, 0)], err, failure.IsSuspect)
		return
	}
	if p.batchLimit = len(entries) / 2; failure.IsSuspect {
		p.backoff = 0 // the search takes a dozen steps
	}
}

// finishDelivered acknowledges what a failed Write has delivered, so that the next owner does not repeat it.
func (p *pump) finishDelivered(w target.Writer) {
	partial, ok := w.(target.Partial)
	if !ok {
		return
	}
	left := p.pending[:0]
	for _, e := range p.pending {
		if partial.IsDelivered(e.Seq) {
			p.session.Finish(e.Seq)
		} else {
			left = append(left, e)
		}
	}
	clear(p.pending[len(left):])
	p.pending = left
}

// nextBatchLimit returns the limit after a batch of n messages has succeeded. A target that takes one message at a
// time must not get thousands: nothing is acknowledged meanwhile, a pause has to wait, and a failover repeats them all.
func nextBatchLimit(limit, n int, took time.Duration) int {
	switch {
	case n == limit && limit < firstBatchMessages:
		return min(2*limit, firstBatchMessages)
	case took > slowBatch:
		return min(limit, max(int(time.Duration(n)*slowBatch/took), firstBatchMessages))
	case n == limit && took < slowBatch/2:
		return min(2*limit, batchMessages)
	}
	return limit
}

// setAside sets those entries of a batch aside that the target has rejected. The others are the next batch.
func (p *pump) setAside(ctx context.Context, entries []session.Delivery, rejections target.Rejections) error {
	reasons := make(map[uint64]string, len(rejections))
	for _, r := range rejections {
		reasons[r.Seq] = shorten(r.Reason)
	}
	var rejected []session.Delivery
	for _, e := range entries {
		if _, ok := reasons[e.Seq]; ok {
			rejected = append(rejected, e)
		}
	}
	if len(rejected) == 0 || len(rejected) < len(reasons) {
		return errors.New("the target rejects a message that is not in the batch")
	}
	for rest := rejected; len(rest) > 0; {
		var list []rejection
		for size := 0; len(rest) > 0 && size < 2*batchBytes; rest = rest[1:] { // with their names, they can be far larger than a batch
			e := p.births.pin(rest[0])
			list, size = append(list, rejection{e, reasons[e.Seq]}), size+sizeOf(e.Message)
		}
		if err := p.session.setAside(ctx, list); err != nil {
			return err
		}
		p.pending = slices.DeleteFunc(p.pending, func(e session.Delivery) bool {
			_, ok := reasons[e.Seq]
			return ok && e.Seq <= list[len(list)-1].Seq
		})
	}
	p.others = len(entries) - len(rejected)
	p.lastBatch = time.Time{} // the next batch need not wait
	p.session.works()
	return nil
}

// nextBackoff returns how long to wait after a failure.
func (p *pump) nextBackoff(err error) time.Duration {
	p.backoff = min(max(2*p.backoff, firstBackoff), maxBackoff)
	wait := p.backoff - rand.N(p.backoff/4)
	if asked := (*target.RetryAfter)(nil); errors.As(err, &asked) {
		return max(wait, min(asked.Wait, maxRetryAfter))
	}
	return wait
}

// messageOf converts an entry. Its Message Expiry Interval does not count: a history needs old messages, too.
func messageOf(e *session.Delivery) target.Message {
	m := e.Message
	out := target.Message{
		Seq: e.Seq, Topic: m.Topic, QoS: uint8(m.Qos), Retain: m.Retain, Client: m.Publisher, User: m.User, Received: time.UnixMicro(int64(m.ReceivedUs)).UTC(),
	}
	out.History, out.Offset = m.History.GetId(), m.History.GetOffset()
	out.Payload, out.Birth = sparkplug.Unpin(m.Payload)
	if m.ReceivedUs == 0 { // a release before 0.3.0 has queued it
		out.Received = time.Now().Add(-e.Age).UTC()
	}
	if len(m.Properties) > 0 {
		properties, _ := packet.ParseForward(m.Properties) // those of a decoded packet are valid
		out.ContentType, out.ResponseTopic, out.CorrelationData = properties.ContentType, properties.ResponseTopic, properties.CorrelationData
		for _, u := range properties.UserProperties {
			out.UserProperties = append(out.UserProperties, target.Property{Name: u.Key, Value: u.Value})
		}
	}
	return out
}
