package bridge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// setup brings the session at the other broker in line with the rules. It sends one request after the other, because some
// brokers limit the filters of a packet, and then PINGREQ. The connection is ready after the answer. So a message is not
// blamed if the connection ends for another reason. Later rounds refresh retained messages, and ask for refused filters.
type setup struct {
	// isDue: continueSetup may have something to do.
	isDue bool
	// request is not answered yet, and requests counts all.
	request  request
	requests uint64
	// mustRelease: the other broker may wait for the PUBRELs of another incarnation. It would take new messages for
	// repeats of these, or have no room for them. Nobody knows their Packet Identifiers, so all are released.
	mustRelease     bool
	awaitedPubcomps int
	// subscribed has the Topic Filters that need no SUBSCRIBE now. Those in toRefresh get one later.
	subscribed map[string]bool
	toRefresh  []string
	// readyPing is the number of the PINGREQ that ends the first round.
	readyPing int
	pingedAt  time.Time
	// notedFilters and notedIncarnation are as in the replicated state.
	notedFilters     []string
	notedIncarnation uint64
}

// request is a step of setup. The zero value is none.
type request struct {
	answer packet.Type
	filter string
}

// refusedFilter is a subscription without which the bridge goes on, until it asks again.
type refusedFilter struct {
	why       string
	at        time.Time
	isRetried bool
}

// planSetup handles the CONNACK.
func (c *connection) planSetup(ctx context.Context) error {
	if !c.connack.SessionPresent {
		if err := c.beginRemoteSession(ctx); err != nil {
			return err
		}
	}
	// If this node owns the session even now, a successor connects later, and the other broker then ends this
	// connection. So two owners never send at the same time.
	state, err := c.session.ConfirmOwner(ctx)
	if err != nil {
		return err
	}
	if c.version == packet.V31 && c.connack.SessionPresent { // it has no such flag
		if c.subscribedAt = nil; state.RemoteIncarnation == 0 {
			c.connack.SessionPresent = false
			return c.planSetup(ctx)
		}
	}
	if c.subscribedAt != c.server {
		clear(c.granted)
	}
	c.setup = setup{
		isDue: true, subscribed: map[string]bool{}, notedFilters: state.RemoteFilters, notedIncarnation: state.RemoteIncarnation,
		mustRelease: state.RemoteIncarnation != state.Incarnation && min(c.maxQoS, highestQoS(c.out)) == packet.QoS2,
	}
	// In MQTT 3 each SUBSCRIBE brings the retained messages, so even a doubtful subscription is left to the refresh.
	canWait := !c.isSubscribing && (c.subscribedAt == c.server || c.version != packet.V5 && !c.config.NoRetainedRefresh)
	for _, filter := range state.RemoteFilters {
		if canWait && c.refused[filter] == nil {
			if c.setup.subscribed[filter] = true; !c.config.NoRetainedRefresh {
				c.setup.toRefresh = append(c.setup.toRefresh, filter)
			}
		}
	}
	isUseless := c.isUseless()
	for filter, r := range c.refused {
		r.isRetried = isUseless || c.missed[request{packet.TypeSuback, filter}] == 0
	}
	return nil
}

// beginRemoteSession handles Session Present 0: the other broker knows no subscription and no Packet Identifier.
func (c *connection) beginRemoteSession(ctx context.Context) error {
	c.subscribedAt, c.hasNewSession, c.echoes = nil, true, echoes{}
	// Without sessions each connection comes here, and those that fail in a row must not fill the queue with copies.
	hasCopies := c.keptSeconds == 0 && c.hasConnected && (!c.wasReady || c.trial.failures > 1 ||
		slices.ContainsFunc(c.pending, func(e *entry) bool { return e.Retain && !e.isFinished }))
	var retained []string
	if c.copiesRetained = c.mayRetain && !hasCopies; c.copiesRetained {
		retained = c.config.Filters()
	}
	if err := c.session.StartOver(ctx, retained); err != nil {
		return err
	}
	for _, e := range c.pending {
		c.startOver(e)
	}
	if c.keptSeconds > 0 && (c.hasConnected || c.session.Opened.SentHi > 0) {
		c.warn("the other broker of a bridge has no session for it; what it had queued is lost, and messages in flight may be lost or doubled",
			"remedy", "let that broker store its sessions")
	}
	return nil
}

// wantedSubscriptions leaves the refused filters out, so that narrower ones take their place.
func (r *relay) wantedSubscriptions() section.Routes {
	return slices.DeleteFunc(slices.Clone(r.in), func(route section.Route) bool {
		refused := r.refused[route.Filter]
		return refused != nil && !refused.isRetried
	}).Subscriptions()
}

// isUseless reports whether the other broker has refused all rules.
func (r *relay) isUseless() bool { return len(r.out)+len(r.wantedSubscriptions()) == 0 }

// noteRemote commits what the session at the other broker has, if that has changed.
func (c *connection) noteRemote(ctx context.Context, filters []string, incarnation uint64) error {
	s := &c.setup
	if slices.Equal(filters, s.notedFilters) && incarnation == s.notedIncarnation {
		return nil
	}
	s.notedFilters, s.notedIncarnation = filters, incarnation
	return c.session.NoteRemote(ctx, filters, incarnation)
}

// continueSetup sends the next request, if one is due.
func (c *connection) continueSetup(ctx context.Context) error {
	s := &c.setup
	if !s.isDue || s.request.answer != 0 {
		return nil
	}
	s.isDue = false
	missing := slices.DeleteFunc(c.wantedSubscriptions(), func(r section.Route) bool { return s.subscribed[r.Filter] })
	switch gone := c.nextToUnsubscribe(); {
	case s.mustRelease && c.releasedIDs < math.MaxUint16 && c.missed[request{answer: packet.TypePubcomp}] < maxMissed:
		c.beginRequest(packet.TypePubcomp, "")
		s.awaitedPubcomps = min(releaseWindow, math.MaxUint16-c.releasedIDs)
		for i := range s.awaitedPubcomps {
			c.send(&packet.Ack{Type: packet.TypePubrel, PacketID: uint16(c.releasedIDs + 1 + i)})
		}
	case len(missing) > 0: // first, so that a topic of an old and a new rule has no gap
		return c.subscribe(ctx, missing)
	case gone != "":
		c.send(&packet.Unsubscribe{PacketID: c.beginRequest(packet.TypeUnsuback, gone), Filters: []string{gone}})
	case c.isUseless():
		return fmt.Errorf("subscribe to %q: refused with %s", c.in[0].Filter, c.refused[c.in[0].Filter].why)
	case s.readyPing == 0:
		c.publishRemoteState("1")
		s.readyPing, s.pingedAt = c.sendPing(), time.Now()
	default:
		c.showNotices()
	}
	return nil
}

// nextToUnsubscribe returns a Topic Filter that the session may have and should not, or "".
func (c *connection) nextToUnsubscribe() string {
	keep := c.wantedSubscriptions().Filters()
	if len(c.setup.toRefresh) > 0 { // the filter that covers another may still be refused
		keep = c.in.Filters()
	}
	for _, f := range c.setup.notedFilters {
		if !slices.Contains(keep, f) && c.refused[f] == nil && c.missed[request{packet.TypeUnsuback, f}] < maxMissed {
			return f
		}
	}
	return ""
}

// beginRequest returns a Packet Identifier that is far from those of the messages that the other broker may know.
func (c *connection) beginRequest(answer packet.Type, filter string) uint16 {
	c.setup.request = request{answer, filter}
	c.setup.requests++
	seq := max(c.session.Opened.SentHi, c.lastTaken)
	return session.PacketID(seq + 1<<15)
}

// endRequest returns the Topic Filter of the request that is answered now.
func (c *connection) endRequest() string {
	r := c.setup.request
	delete(c.missed, r)
	c.setup.request, c.setup.isDue = request{}, true
	return r.filter
}

// blameRequest counts the end of the connection against the open request. Some brokers refuse by silence, or by closing.
func (c *connection) blameRequest(end error) {
	r := c.setup.request
	isEnded := errors.Is(end, errClosed) || codeOf(end).Failed()
	// Skipping the PUBRELs can lose messages, so a bad link is no reason for it.
	if r.answer == 0 || !errors.Is(end, errOverdue) && (!isEnded || r.answer == packet.TypePubcomp) {
		return
	}
	if c.missed[r]++; r.answer == packet.TypeSuback && c.missed[r] >= maxMissed {
		c.refused[r.filter] = &refusedFilter{why: "no SUBACK", at: time.Now()}
	}
}

// subscribe asks for the first of the missing subscriptions, as soon as their retained messages here are read.
func (c *connection) subscribe(ctx context.Context, missing section.Routes) error {
	if c.replay == nil {
		c.beginReplay(missing)
	}
	if c.replay.reading > 0 {
		return nil
	}
	first := missing[0].Filter
	noRefresh := c.config.NoRetainedRefresh || c.skipsRefresh(first)
	if _, isGranted := c.granted[first]; isGranted && noRefresh && c.isReady && c.refused[first] == nil && slices.Contains(c.setup.notedFilters, first) {
		c.setup.subscribed[first], c.setup.isDue = true, true
		return c.continueSetup(ctx)
	}
	filters := slices.Clone(c.setup.notedFilters)
	for _, r := range missing {
		if !slices.Contains(filters, r.Filter) {
			filters = append(filters, r.Filter)
		}
	}
	if err := c.noteRemote(ctx, filters, c.setup.notedIncarnation); err != nil {
		return err
	}
	c.isSubscribing = !c.isReady
	sub := packet.Subscription{Filter: missing[0].Filter, QoS: missing[0].QoS, NoLocal: true, RetainAsPublished: true}
	if noRefresh {
		sub.RetainHandling = 1
	} else if !c.isReady && c.connack.SessionPresent { // the backlog comes first
		sub.RetainHandling, c.setup.toRefresh = 2, append(c.setup.toRefresh, sub.Filter)
	}
	c.replay.isAsked = sub.RetainHandling == 0 || !c.connack.SessionPresent || c.version != packet.V5
	c.send(&packet.Subscribe{PacketID: c.beginRequest(packet.TypeSuback, sub.Filter), Subscriptions: []packet.Subscription{sub}})
	return nil
}

// retryRefused asks for refused filters again, because the other broker's rules may have changed.
func (c *connection) retryRefused() {
	for _, r := range c.refused {
		if c.replay == nil && !r.isRetried && time.Since(r.at) >= refusalInterval {
			r.isRetried, c.setup.isDue = true, true
		}
	}
}

// handleSetupPubcomp handles the answer to a PUBREL of continueSetup.
func (c *connection) handleSetupPubcomp() {
	c.setup.requests++ // progress for the deadline
	if c.setup.awaitedPubcomps--; c.setup.awaitedPubcomps == 0 {
		c.releasedIDs += releaseWindow
		c.endRequest()
	}
}

func (c *connection) handleSuback(p *packet.Suback) error {
	if c.setup.request.answer != packet.TypeSuback || len(p.Codes) != 1 {
		return fmt.Errorf("%s has sent a SUBACK that answers nothing", c.server.Addr)
	}
	filter, code := c.endRequest(), p.Codes[0]
	if code.Failed() {
		c.refused[filter] = &refusedFilter{why: (&mqttclient.Refusal{Code: code}).Error(), at: time.Now()}
		return nil
	}
	maps.DeleteFunc(c.refused, func(f string, _ *refusedFilter) bool { return topic.Covers(filter, f) })
	c.setup.subscribed[filter], c.granted[filter] = true, packet.QoS(code)
	c.replay.expect(filter)
	return nil
}

func (c *connection) handleUnsuback(ctx context.Context, p *packet.Unsuback) error {
	s := &c.setup
	if s.request.answer != packet.TypeUnsuback {
		return fmt.Errorf("%s has sent an UNSUBACK that answers nothing", c.server.Addr)
	}
	filter := c.endRequest()
	if slices.ContainsFunc(p.Codes, packet.Code.Failed) {
		c.warn("the other broker of a bridge refuses to end the subscription of a former rule", "topic", filter,
			"remedy", "if its messages still come and are set aside, delete the bridge's session there")
	}
	delete(s.subscribed, filter)
	return c.noteRemote(ctx, slices.DeleteFunc(slices.Clone(s.notedFilters), func(f string) bool { return f == filter }), s.notedIncarnation)
}

// finishSetup makes the connection ready.
func (c *connection) finishSetup(ctx context.Context) error {
	c.refresh.interval = minQuietTime + min(2*time.Since(c.setup.pingedAt), maxRoundTrips)
	if c.setup.mustRelease {
		if err := c.noteRemote(ctx, c.setup.notedFilters, c.session.Source.Incarnation); err != nil {
			return err
		}
	}
	c.isReady, c.wasReady, c.isSubscribing, c.subscribedAt = true, true, false, c.server
	c.publishConnected()
	c.showNotices()
	return nil
}
