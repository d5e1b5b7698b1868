package bridge

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// trial tells a message that the other broker never takes from a broker that takes no message. Both look the same, so a
// message gets strikes only if the broker names its fault, or accepts a later message. If the first message keeps failing
// alone, a later one is sent ahead of it as a witness. That follows the failure at once, so that an outage rarely ends
// between the two and changes their order.
type trial struct {
	// failures counts the connections that have ended with open messages since one was last accepted.
	failures int
	// notBefore is the backoff of outgoing messages. The connection does not wait for it, so incoming ones flow.
	notBefore time.Time
	// blamed is the entry that the status names.
	blamed *entry
	// witness is for this connection, and nextWitness for the next.
	witness, nextWitness *entry
}

// suspicion is what speaks against an entry.
type suspicion struct {
	// losses counts the connections that it may have ended, and lossesAlone those with no other candidate.
	losses, lossesAlone int
	// strikes counts the failures that seem to be its own fault.
	strikes int
	// reason is why it has last failed.
	reason string
}

func (t *trial) endBackoff() { t.failures, t.notBefore = 0, time.Time{} }

// finalCodes refuse a message however often it is sent.
var finalCodes = []packet.Code{packet.CodeNotAuthorized, packet.CodeTopicNameInvalid, packet.CodePayloadFormatInvalid, packet.CodePacketTooLarge}

// blamingCodes are the codes of DISCONNECT that a message can cause.
var blamingCodes = append([]packet.Code{
	packet.CodeUnspecifiedError, packet.CodeMalformedPacket, packet.CodeProtocolError, packet.CodeImplementationSpecificError,
	packet.CodeRetainNotSupported, packet.CodeQoSNotSupported,
}, finalCodes...)

// handleRefusal sets a message aside, or ends the connection so that it is tried again after a wait.
func (c *connection) handleRefusal(e *entry, refusal *packet.Ack, wasAlone bool) error {
	delete(c.inFlight, e.id())
	// The Refusal is not wrapped, because the other messages are not to blame.
	err := target.WithQuote(fmt.Errorf("the other broker refuses a message with %v", &mqttclient.Refusal{Code: refusal.Code}), c.withoutPassword(refusal.ReasonString))
	switch e.reason = target.FullText(err); {
	case slices.Contains(finalCodes, refusal.Code):
		c.reject(e, e.reason)
	case refusal.Code == packet.CodeQuotaExceeded: // a full disk refuses all messages, and must cost only queue
		c.overQuota, c.isOutStalled = append(c.overQuota, e), true
		c.endSoon(err)
	default:
		if e.losses, c.isOutStalled = e.losses+1, true; wasAlone {
			c.failedAlone = e
		}
		return err
	}
	return nil
}

// noteAccepted is called when the other broker has taken a message.
func (c *connection) noteAccepted(e *entry) {
	c.trial.endBackoff()
	for _, refused := range c.overQuota {
		refused.strikes++
	}
	switch c.overQuota, c.lastAccepted = nil, e.Seq; {
	case e == c.trial.witness:
		for _, x := range c.pending {
			if x.lossesAlone > 0 {
				x.strikes = max(x.strikes, 1)
			}
		}
	case e.lossesAlone > 0: // so it was an outage, which says nothing about the witnesses either
		for _, x := range c.pending {
			x.suspicion = suspicion{}
		}
	}
	e.suspicion = suspicion{}
}

// blameUnanswered counts the end of the connection against the messages that may have caused it.
func (c *connection) blameUnanswered(end error) {
	if len(c.inFlight) == 0 && !c.isOutStalled {
		return
	}
	// Silence takes long to notice, so one such end is enough for each step: alone, a witness, and the verdict.
	isSilent, weight := errors.Is(end, errSilent), 1
	if isSilent {
		weight = max(lossesUntilAlone, lossesUntilWitness, maxStrikes)
		if e := c.oldestUnanswered(); e != nil {
			e.losses += weight
		}
	}
	mayBeCaused, isOverdue := isSilent || errors.Is(end, errClosed) || slices.Contains(blamingCodes, codeOf(end)), errors.Is(end, errOverdue)
	for _, e := range c.inFlight {
		switch {
		case !e.isUnanswered():
		case mayBeCaused:
			e.losses, e.reason, c.failedAlone = e.losses+1, target.FullText(end), c.alone
		case isOverdue && (e.Seq < c.lastAccepted || e.strikes > 0):
			e.strikes, e.reason = e.strikes+1, end.Error()
		}
	}
	t, e := &c.trial, c.failedAlone
	if e != nil {
		if e.lossesAlone += weight; e == t.witness {
			return
		}
		if e.strikes > 0 || slices.Contains(finalCodes, codeOf(end)) {
			e.strikes += weight
		} else if e.lossesAlone >= lossesUntilWitness {
			t.nextWitness = c.chooseWitness(e)
		}
	}
	t.notBefore = time.Now().Add(min(firstSendBackoff<<min(t.failures, 16), maxSendBackoff))
	t.failures++
	if i := slices.IndexFunc(c.pending, func(x *entry) bool { return !x.isFinished }); i >= 0 {
		t.blamed = cmp.Or(e, c.pending[i])
		c.session.Blame(&t.blamed.Delivery, end, e != nil || isOverdue)
	}
}

// chooseWitness returns the entry after suspect that is least like those that have failed, or nil. Brokers refuse topics and
// sizes. Within its topic, a witness overtakes only messages that have failed or are about as large as a large suspect.
func (c *connection) chooseWitness(suspect *entry) *entry {
	c.takeEntries()
	doubt := func(e *entry) int {
		if size := len(suspect.Message.Payload); size >= largeBytes && len(e.Message.Payload) >= size-size/8 {
			return e.lossesAlone + 1
		}
		return e.lossesAlone
	}
	losses, hasGood := map[string]int{}, map[string]bool{} // by topic
	var candidates []*entry
	for _, e := range c.pending {
		if e.isFinished || e.Released || e.awaits == packet.TypePubrel || c.isIncoming(e) {
			continue
		}
		name := e.Message.Topic
		if losses[name] += e.lossesAlone; e != suspect && !hasGood[name] {
			candidates, hasGood[name] = append(candidates, e), doubt(e) == 0
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return slices.MinFunc(candidates, func(a, b *entry) int {
		return cmp.Or(losses[a.Message.Topic]-losses[b.Message.Topic], doubt(a)-doubt(b))
	})
}

// giveUpBlamed rejects the blamed entry after maxStrikes, or if the operator wants that.
func (c *connection) giveUpBlamed() {
	e := c.trial.blamed
	if e == nil || e.isFinished || e.awaits == packet.TypePubrel || c.isIncoming(e) || !c.isReady || len(c.rejected) > 0 {
		return
	}
	if reason, ok := c.session.GivesUp(e.Seq); ok {
		c.giveUp(e, reason)
	} else if e.strikes >= maxStrikes {
		c.giveUp(e, e.verdict())
	}
}

func (s *suspicion) verdict() string { return "it was sent several times, and each time: " + s.reason }

// giveUp rejects an entry that has been sent.
func (c *connection) giveUp(e *entry, reason string) {
	if c.inFlight[e.id()] == e {
		if e.isUnanswered() {
			c.unanswered, c.alone = c.unanswered-1, nil
		}
		delete(c.inFlight, e.id())
		c.noteReleased(e)
	}
	if e.sentQoS == packet.QoS2 { // if the other broker knows the identifier, it would take a later message for a repeat
		c.send(&packet.Ack{Type: packet.TypePubrel, PacketID: e.id()})
	}
	c.reject(e, reason)
}
