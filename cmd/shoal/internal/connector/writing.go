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
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Writing is the Kind that writes a connector's queue to a target in batches.
type Writing struct{ target.Target }

// Run implements Kind.
func (k Writing) Run(ctx context.Context, s *Session) error {
	p := &pump{session: s, target: k.Target, batchLimit: firstBatchMessages}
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
		case err != nil:
			s.failed(err)
			s.sleep(ctx, p.nextBackoff(err))
		}
	}
}

// pump moves the entries of a session to a target. One goroutine owns it.
type pump struct {
	session *Session
	target  target.Target
	// pending are the entries that are neither written nor set aside, ascending.
	pending []session.Delivery
	batch   []target.Message // reused
	// batchLimit falls when a batch fails or is slow, so that such a target still completes some.
	batchLimit int
	// cut is the size of the current batch before any rejections, and others is what they have left of it.
	cut, others int
	lastBatch   time.Time     // when it began
	backoff     time.Duration // 0 after a batch that has succeeded
}

// connectAndWrite writes batches with one Writer. It returns nil when the connector is paused.
func (p *pump) connectAndWrite(ctx context.Context) error {
	s := p.session
	w, err := p.target.Open(ctx, s.Source)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := p.checkAhead(ctx, w); err != nil {
		return err
	}
	if err := p.checkBehind(ctx, w); err != nil {
		return err
	}
	if len(p.pending) == 0 || p.backoff == 0 { // after a failed batch, only another batch shows that the target works
		s.works()
	}
	for {
		n := p.awaitBatch(ctx)
		if n == 0 {
			return ctx.Err()
		}
		if err := p.claim(ctx, w, p.pending[n-1].Seq); err != nil {
			return err
		}
		if err := p.write(ctx, w, p.pending[:n]); err != nil {
			return err
		}
	}
}

// awaitBatch returns how many of the pending entries are the next batch. It returns 0 if ctx ends, or the
// connector is paused.
func (p *pump) awaitBatch(ctx context.Context) int {
	s := p.session
	var due <-chan time.Time
	for ctx.Err() == nil && !s.paused.Load() {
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
			due = time.After(wait)
		}
		select {
		case <-due:
			due = nil
		case <-s.inbox.arrived:
		case <-s.stateChanged:
		case <-ctx.Done():
		}
	}
	return 0
}

// cutBatch returns how many of the pending entries fit into a batch, and whether they fill it.
func (p *pump) cutBatch() (n int, full bool) {
	bytes := 0
	for ; n < len(p.pending) && n < p.batchLimit && bytes < batchBytes; n++ {
		bytes += sizeOf(p.pending[n].Message)
	}
	return n, n == p.batchLimit || bytes >= batchBytes
}

// claim commits that the target's position may rise to the entry last, which checkAhead relies on. It claims all
// pending entries, so that a backlog needs fewer commits than batches.
func (p *pump) claim(ctx context.Context, w target.Writer, last uint64) error {
	s := p.session
	if _, known := w.Position(); !known || last <= s.claimed {
		return nil
	}
	last = p.pending[len(p.pending)-1].Seq
	if err := s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_CLAIM, Claimed: last}); err != nil {
		return err
	}
	s.claimed = last
	return nil
}

// write writes the first pending entries and acknowledges them, or sets those aside that the target rejects.
func (p *pump) write(ctx context.Context, w target.Writer, entries []session.Delivery) error {
	s := p.session
	p.batch, p.lastBatch, p.others = p.batch[:0], time.Now(), 0
	for i := range entries {
		p.batch = append(p.batch, messageOf(&entries[i]))
	}
	err := w.Write(ctx, p.batch)
	clear(p.batch)
	var rejections target.Rejections
	if errors.As(err, &rejections) {
		return p.setAside(ctx, entries, rejections)
	}
	if err != nil {
		p.batchLimit = max(len(entries)/2, 1)
		return err
	}
	if err := p.checkBehind(ctx, w); err != nil {
		return err
	}
	for i := range entries {
		s.Link.Ack(entries[i].Seq)
	}
	s.written = max(s.written, entries[len(entries)-1].Seq)
	s.job.written.Add(uint64(len(entries)))
	p.pending = slices.Delete(p.pending, 0, len(entries))
	p.batchLimit, p.backoff = nextBatchLimit(p.batchLimit, p.cut, time.Since(p.lastBatch)), 0
	s.works()
	return nil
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
	var list []rejection
	for _, e := range entries {
		if reason, ok := reasons[e.Seq]; ok {
			list = append(list, rejection{e, reason})
		}
	}
	if len(list) == 0 || len(list) < len(reasons) {
		return errors.New("the target rejects a message that is not in the batch")
	}
	if err := p.session.setAside(ctx, list); err != nil {
		return err
	}
	p.pending = slices.DeleteFunc(p.pending, func(e session.Delivery) bool {
		_, rejected := reasons[e.Seq]
		return rejected
	})
	p.others = len(entries) - len(list)
	p.lastBatch = time.Time{} // the next batch need not wait
	p.session.works()
	return nil
}

// checkAhead starts a new incarnation if the target has entries that no owner has claimed. Then the
// nodes' disks are older than the target, and its position would hide new messages. If another node has
// written these entries, this one is not the owner any more, and the shard refuses.
func (p *pump) checkAhead(ctx context.Context, w target.Writer) error {
	s := p.session
	position, known := w.Position()
	if !known || position <= s.claimed {
		return nil
	}
	if err := s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_RENEW, Incarnation: newIncarnation()}); err != nil {
		return err
	}
	s.job.log.Warn("the target of a connector is ahead of its queue, as after a rollback of all nodes' disks; queued messages may be written a second time",
		"position", position, "sent", s.claimed)
	return sessionError{errors.New("it starts a new incarnation")}
}

// checkBehind raises the alarm if the target lacks entries that it has confirmed.
func (p *pump) checkBehind(ctx context.Context, w target.Writer) error {
	s := p.session
	position, known := w.Position()
	if !known || position >= s.written {
		return nil
	}
	alarm := fmt.Sprintf("the target has lost up to %d messages that it had committed: its position fell from %d to %d, noticed at %s",
		s.written-position, s.written, position, time.Now().UTC().Format(time.RFC3339))
	s.job.log.Error("the target of a connector has lost committed messages, and the connector cannot write them again", "position", position, "confirmed", s.written,
		"remedy", "check whether the target was restored or has failed over to a copy that lagged; then end the alarm with: shoal connector resume "+s.job.Name)
	s.written = position
	return s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_ALARM, Alarm: alarm, Written: position})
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
		Seq: e.Seq, Topic: m.Topic, Payload: m.Payload, QoS: uint8(m.Qos), Retain: m.Retain, Client: m.Publisher, Received: time.UnixMicro(int64(m.ReceivedUs)).UTC(),
	}
	if m.ReceivedUs == 0 { // the shard's leader had not heard yet that the last older node was upgraded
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
