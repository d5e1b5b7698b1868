package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// This file has the clients of the part waits. Each has a persistent session, and a goroutine that owns its fields.

const (
	// senderPace is the pause between two messages of a sender.
	senderPace = 100 * time.Millisecond
	// napTime is how long a reader that naps stays away.
	napTime = 15 * time.Second
)

// siteClient is what senders and readers share.
type siteClient struct {
	site       *site
	name, user string
	version    packet.Version
	window     uint16 // its Receive Maximum
	rand       *rand.Rand
	conn       *conn // nil while it has none
}

// connect tries once to get a connection, unless the client has one. isNew says that it has just got it.
func (c *siteClient) connect(ctx context.Context) (ok, isNew bool) {
	if c.conn != nil && !c.conn.Ended {
		return true, false
	}
	c.disconnect()
	if !worldtest.Pause(ctx, between(c.rand, 0, 500*time.Millisecond)) {
		return false, false
	}
	c.conn = c.site.w.connect(ctx, pick(c.rand, c.site.w.ready()...), usersPort, &packet.Connect{
		Version: c.version, ClientID: c.name, HasSessionExpiry: true, SessionExpiry: math.MaxUint32, ReceiveMaximum: c.window,
		HasUsername: true, Username: c.user, HasPassword: true, Password: []byte(c.site.secrets[c.user]),
	}, 20*time.Second)
	return c.conn != nil, c.conn != nil
}

func (c *siteClient) disconnect() {
	if c.conn != nil {
		c.conn.Disconnect()
		c.conn = nil
	}
}

// sender publishes one message after the other, and judges each wait and each refusal.
type sender struct {
	siteClient
	topic string
	qos   packet.QoS
	bytes int
	// feeds has the queues that keep its messages, for a reader that may and will get them.
	feeds []*modelQueue
	// own is the queue of the application whose results it publishes, or nil.
	own *modelQueue
	// floods: it pauses during faults. These delay a stop, and its queues would then get more than their share.
	floods bool

	// open is the PUBLISH or PUBREL that is not answered, or nil. number is that of its message.
	open         packet.Packet
	number       uint32
	acknowledged []uint32
}

func (s *sender) run(ctx context.Context) {
	defer s.disconnect()
	for worldtest.Pause(ctx, senderPace) {
		if s.open != nil || !s.floods || s.site.w.isCalm() {
			s.publish(ctx)
		} else if s.conn != nil { // the end of a connection is judged by its time
			s.conn.Next(time.Now().Add(senderPace))
		}
	}
}

// publish finishes the open message or a new one, unless ctx ends.
func (s *sender) publish(ctx context.Context) {
	if s.open == nil {
		s.open = s.newMessage()
	}
	for s.open != nil && ctx.Err() == nil {
		ok, isNew := s.connect(ctx)
		if !ok {
			continue
		}
		s.conn.Send(s.open)
		if s.qos == packet.QoS0 {
			s.open = nil
			s.conn.Next(time.Now().Add(time.Millisecond))
			return
		}
		if p, is := s.open.(*packet.Publish); is {
			if isNew && p.Dup {
				s.site.model.noteSent(s.feeds, s.number, s.bytes)
			}
			p.Dup = true
		}
		s.awaitAnswer(ctx)
	}
}

// newMessage returns a message that begins with its number, and does not compress.
func (s *sender) newMessage() *packet.Publish {
	s.number = s.site.model.nextNumber()
	s.site.model.noteSent(s.feeds, s.number, s.bytes)
	p := &packet.Publish{Topic: []byte(s.topic), QoS: s.qos, Payload: binary.BigEndian.AppendUint32(nil, s.number)}
	for len(p.Payload) < s.bytes {
		p.Payload = binary.BigEndian.AppendUint64(p.Payload, s.rand.Uint64())
	}
	if s.qos > packet.QoS0 {
		p.PacketID = uint16(1 + len(s.acknowledged)%math.MaxUint16)
	}
	return p
}

func (s *sender) awaitAnswer(ctx context.Context) {
	w, model := s.site.w, s.site.model
	for sent, isCounted := time.Now(), false; ctx.Err() == nil && !s.conn.Ended; {
		switch a, isAnswer := s.conn.Next(time.Now().Add(500 * time.Millisecond)).(*packet.Ack); {
		case isAnswer:
			s.handleAnswer(ctx, a, sent)
			return
		case time.Since(sent) <= patience:
		case s.own != nil && time.Since(sent) <= goesOnWithin: // the node finds out by trial that the reader waits for it
		case s.asksForRefusals() && !model.mayStop(nil, nil):
			s.violate("waits, although it has asked for refusals")
		case !model.mayStop(s.feeds, s.own):
			s.violate("has waited since " + w.Clock(sent))
		case !isCounted && model.calmFor() > patience:
			isCounted = true
			w.Count(stoppedMessages)
		}
	}
}

func (s *sender) asksForRefusals() bool {
	return s.version == packet.V5 && strings.HasSuffix(s.user, refusedUser)
}

func (s *sender) handleAnswer(ctx context.Context, a *packet.Ack, sent time.Time) {
	switch {
	case a.Type == packet.TypePubcomp:
		s.open = nil
	case !a.Code.Failed():
		s.conn.Acknowledged(sent, "PUBLISH")
		if s.open, s.acknowledged = nil, append(s.acknowledged, s.number); a.Type == packet.TypePubrec {
			s.open = &packet.Ack{Type: packet.TypePubrel, PacketID: a.PacketID}
		}
	case a.Code != packet.CodeQuotaExceeded || !s.asksForRefusals():
		s.violate(fmt.Sprintf("gets %v, although it has not asked for refusals", a.Code))
	case !s.site.model.mayStop(s.feeds, s.own):
		s.violate("is refused")
	default:
		s.site.w.Count(stoppedMessages)
		s.open.(*packet.Publish).Dup = false // its exchange is over
		worldtest.Pause(ctx, time.Second)
	}
}

// violate also ends the clients, or each look at a waiting message would report it again.
func (s *sender) violate(what string) {
	s.site.w.Violate(noNeedlessWait, s.name, "%s of %s publishes to %s, and %s: %s", s.name, s.user, s.topic, what, s.site.model.describe(s.feeds))
	s.site.cancel()
}

// allRead returns an error unless each acknowledged message has reached its readers. The sender must have stopped.
func (s *sender) allRead() error {
	for _, q := range s.feeds {
		if err := s.site.model.allRead(q, s.acknowledged); err != nil && q.owner != uplinkApp { // that target never returns
			return fmt.Errorf("%w of %s", err, s.name)
		}
	}
	return nil
}

// reader acknowledges each message at once, or when its result is published.
type reader struct {
	siteClient
	filter string
	queue  *modelQueue
	// results, if not nil, is its second connection.
	results *sender
	naps    bool
	isAway  atomic.Bool // any goroutine may use it
}

// subscribe must come before the first fault.
func (r *reader) subscribe(ctx context.Context) {
	defer r.disconnect()
	if ok, _ := r.connect(ctx); !ok || !r.conn.Subscribe(ctx, r.filter, packet.QoS1, nil) {
		r.site.w.Violate(available, r.name, "without faults, %s cannot subscribe", r.name)
	}
}

func (r *reader) run(ctx context.Context) {
	if r.results != nil {
		defer r.results.disconnect()
	}
	for worldtest.Pause(ctx, 500*time.Millisecond) {
		if r.isAway.Load() {
			continue
		}
		if ok, _ := r.connect(ctx); ok && r.read(ctx) {
			worldtest.Pause(ctx, napTime)
		}
	}
}

// read serves a connection, and reports whether the reader leaves for a nap. It does so only if no fault can have lost its answers.
func (r *reader) read(ctx context.Context) (naps bool) {
	x, model := r.conn, r.site.model
	model.with(func() { r.queue.isConnected = true })
	defer model.with(func() { r.queue.isConnected = false })
	defer r.disconnect()
	for ctx.Err() == nil && !x.Ended {
		if r.naps && min(time.Since(x.Opened), model.calmFor()) > patience {
			return true
		}
		p, is := x.Next(time.Now().Add(500 * time.Millisecond)).(*packet.Publish)
		if !is {
			continue
		}
		if r.results != nil && string(p.Topic) != r.results.topic {
			x.doomed = true // it would notice the end of this connection too late to judge it
			if r.results.publish(ctx); ctx.Err() != nil {
				break
			}
		}
		x.Answer(p)
		model.noteRead(r.queue, binary.BigEndian.Uint32(p.Payload))
	}
	return false
}
