package bridge

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
)

// setup is what a connection does before it sends messages. It takes one step after the other, because some brokers
// limit the filters of a packet, and then sends PINGREQ. The connection is ready after the answer. So a message is not
// blamed if the connection ends for another reason, and SUBSCRIBE never shares a Packet Identifier with one.
type setup struct {
	toSubscribe   section.Routes
	toUnsubscribe []string // the filters of rules that are gone
	// mustRelease: the other broker may wait for the PUBRELs of another incarnation. It would take new messages for
	// repeats of these, or have no room for them. Nobody knows their Packet Identifiers, so all are released.
	mustRelease     bool
	awaitedPubcomps int
	isSent          bool // only the answer to PINGREQ is missing
	// notedFilters and notedIncarnation are as in the replicated state.
	notedFilters     []string
	notedIncarnation uint64
}

// planSetup handles the CONNACK.
func (c *connection) planSetup(ctx context.Context) error {
	if !c.connack.SessionPresent {
		if err := c.beginRemoteSession(ctx, c.connack); err != nil {
			return err
		}
	}
	// If this node owns the session even now, a successor connects later, and the other broker then ends this
	// connection. So two owners never send at the same time.
	state, err := c.session.ConfirmOwner(ctx)
	if err != nil {
		return err
	}
	s, wanted := &c.setup, c.in.Subscriptions()
	s.notedFilters, s.notedIncarnation = state.RemoteFilters, state.RemoteIncarnation
	s.toUnsubscribe = slices.DeleteFunc(slices.Clone(s.notedFilters), func(f string) bool { return slices.Contains(wanted.Filters(), f) })
	if c.subscribedAt != c.server { // a new owner cannot know how far the former one came
		s.toSubscribe = wanted
	}
	s.mustRelease = s.notedIncarnation != state.Incarnation && !c.connack.HasMaximumQoS &&
		slices.ContainsFunc(c.out, func(r section.Route) bool { return r.QoS == packet.QoS2 })
	return c.noteRemote(ctx, append(wanted.Filters(), s.toUnsubscribe...), s.notedIncarnation)
}

// noteRemote commits what the session at the other broker has, if that has changed.
func (c *connection) noteRemote(ctx context.Context, filters []string, incarnation uint64) error {
	s := &c.setup
	if slices.Equal(filters, s.notedFilters) && incarnation == s.notedIncarnation {
		return nil
	}
	s.notedFilters, s.notedIncarnation = filters, incarnation
	return c.session.NoteRemote(ctx, filters, incarnation)
}

// continueSetup sends the packets of the next step.
func (c *connection) continueSetup() {
	// The identifier is far from those of the messages that the other broker may know.
	seq := c.session.Opened.SentHi
	if len(c.pending) > 0 {
		seq = c.pending[0].Seq
	}
	switch s, id := &c.setup, session.PacketID(seq+1<<15); {
	case s.mustRelease && c.releasedIDs < math.MaxUint16:
		s.awaitedPubcomps = min(releaseWindow, math.MaxUint16-c.releasedIDs)
		for i := range s.awaitedPubcomps {
			c.send(&packet.Ack{Type: packet.TypePubrel, PacketID: uint16(c.releasedIDs + 1 + i)})
		}
	case len(s.toSubscribe) > 0: // first, so that a topic of an old and a new rule has no gap
		r := s.toSubscribe[0]
		c.send(&packet.Subscribe{PacketID: id, Subscriptions: []packet.Subscription{
			{Filter: r.Filter, QoS: r.QoS, NoLocal: true, RetainAsPublished: true, RetainHandling: 1},
		}})
	case len(s.toUnsubscribe) > 0:
		c.send(&packet.Unsubscribe{PacketID: id, Filters: s.toUnsubscribe[:1]})
	default:
		s.isSent = true
		c.send(&packet.Pingreq{})
	}
}

// handleSetupPubcomp handles the answer to a PUBREL of continueSetup.
func (c *connection) handleSetupPubcomp() {
	if c.setup.awaitedPubcomps--; c.setup.awaitedPubcomps == 0 {
		c.releasedIDs += releaseWindow
		c.continueSetup()
	}
}

func (c *connection) handleSuback(p *packet.Suback) error {
	s := &c.setup
	if len(s.toSubscribe) == 0 || len(p.Codes) != 1 {
		return fmt.Errorf("%s has sent a SUBACK that answers nothing", c.server.Addr)
	}
	r, code := s.toSubscribe[0], p.Codes[0]
	if code.Failed() {
		return fmt.Errorf("subscribe to %q: refused with %w", r.Filter, &mqtt.Refusal{Code: code, Reason: p.ReasonString})
	}
	if packet.QoS(code) < r.QoS {
		c.warn("the other broker of a bridge grants a lower QoS than a rule asks for", "topic", r.Filter, "qos", int(code))
	}
	s.toSubscribe = s.toSubscribe[1:]
	c.continueSetup()
	return nil
}

func (c *connection) handleUnsuback(p *packet.Unsuback) error {
	s := &c.setup
	if len(s.toUnsubscribe) == 0 {
		return fmt.Errorf("%s has sent an UNSUBACK that answers nothing", c.server.Addr)
	}
	if slices.ContainsFunc(p.Codes, packet.Code.Failed) {
		c.warn("the other broker of a bridge refuses to end the subscription of a former rule", "topic", s.toUnsubscribe[0],
			"remedy", "if its messages still come and are set aside, delete the bridge's session there")
	}
	s.toUnsubscribe = s.toUnsubscribe[1:]
	c.continueSetup()
	return nil
}

// finishSetup makes the connection ready.
func (c *connection) finishSetup(ctx context.Context) error {
	incarnation := c.setup.notedIncarnation
	if c.setup.mustRelease {
		incarnation = c.session.Source.Incarnation
	}
	if err := c.noteRemote(ctx, c.in.Subscriptions().Filters(), incarnation); err != nil {
		return err
	}
	c.isReady, c.subscribedAt = true, c.server
	c.publishState(true)
	c.session.Works()
	return nil
}
