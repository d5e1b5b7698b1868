package bridge

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// terms are what a connection can do, by the configuration and the other broker's CONNACKs. They are immutable.
type terms struct {
	version   packet.Version
	maxQoS    packet.QoS
	mayRetain bool
	// isPlainClient: the other broker sends the bridge's own messages back, and clears the RETAIN flag of live ones.
	isPlainClient bool
	// keptSeconds is how long the other broker keeps the session after the connection.
	keptSeconds uint32
	window      int
}

// newTerms returns the terms of a CONNECT that ack has accepted.
func (b *bridge) newTerms(hello *packet.Connect, ack *packet.Connack) terms {
	t := terms{
		version: hello.Version, maxQoS: packet.QoS2, keptSeconds: b.sessionExpiry,
		mayRetain:     !b.config.NoRetain && !ack.RetainUnavailable && (hello.Will == nil || hello.Will.Retain),
		isPlainClient: hello.Version != packet.V5 && !hello.Bridge,
		window:        min(b.config.Window(hello.Version), int(cmp.Or(ack.ReceiveMaximum, math.MaxUint16))),
	}
	if ack.HasMaximumQoS {
		t.maxQoS = ack.MaximumQoS
	} else if hello.Will != nil && hello.Will.QoS == packet.QoS0 {
		t.maxQoS = packet.QoS0
	}
	if ack.HasSessionExpiry && !hello.CleanStart {
		t.keptSeconds = ack.SessionExpiry
	}
	return t
}

// What it means for messages if a key or the other broker takes something away.
const (
	withoutSession   = "incoming messages are lost while the bridge is offline, and outgoing ones of QoS 2 may arrive twice"
	withoutRetain    = "outgoing messages lose their RETAIN flag"
	withoutBridgeBit = "incoming messages have their RETAIN flag only right after the bridge has subscribed"
	withQoS0         = "messages on their way are lost when a connection ends"
)

type notices []target.Notice

func (n *notices) addIf(holds bool, level target.Level, format string, args ...any) {
	if holds {
		*n = append(*n, target.Notice{Level: level, Text: fmt.Sprintf(format, args...)})
	}
}

// chosenNotices says how the configuration weakens delivery.
func (b *bridge) chosenNotices() (n notices) {
	c := &b.config
	n.addIf(c.CleanSession, target.Note, "clean-session: %s", withoutSession)
	n.addIf(c.SessionExpiry != "", target.Note, "session-expiry: incoming messages are lost if the bridge is offline for over %v", time.Duration(b.sessionExpiry)*time.Second)
	n.addIf(c.NoRetain, target.Note, "no-retain: %s", withoutRetain)
	n.addIf(c.NoBridgeBit && b.firstVersion != packet.V5, target.Note, "no-bridge-bit: %s", withoutBridgeBit)
	n.addIf(c.NoRetainedRefresh, target.Note, "no-retained-refresh: a retained topic stays stale if it changes with QoS 0 while the bridge is offline")
	rules := func(list section.Routes, format string, has func(section.Route) bool) {
		filters := slices.DeleteFunc(slices.Clone(list), func(r section.Route) bool { return !has(r) }).Filters()
		n.addIf(len(filters) > 0, target.Note, format, strings.Join(filters, ", "))
	}
	hasQoS0 := func(r section.Route) bool { return r.QoS == packet.QoS0 }
	rules(b.out, "qos: 0 for out %s: "+withQoS0, hasQoS0)
	rules(b.in, "qos: 0 for in %s: messages are lost while the bridge is offline", hasQoS0)
	rules(b.out, "while-offline for %s: messages are dropped while the bridge is offline", func(r section.Route) bool { return r.WhileOffline == section.OfflineDrop })
	rules(b.out, "while-offline for %s: messages of QoS 0 are dropped while the bridge is offline", func(r section.Route) bool { return r.WhileOffline == section.OfflineDropQoS0 })
	for _, r := range b.out {
		n.addIf(r.MaxAge > 0, target.Note, "max-age for %s: messages are dropped once they are %v old", r.Filter, r.MaxAge)
	}
	return n
}

// showNotices tells the operator all that weakens delivery on this connection.
func (c *connection) showNotices() {
	var n notices
	for _, filter := range slices.Sorted(maps.Keys(c.refused)) {
		n.addIf(true, target.Problem, "the other broker refuses the subscription to %q (%s); allow it there, or take the rule out", filter, c.refused[filter].why)
	}
	n.addIf(c.setAsideErr != nil, target.Problem, "incoming messages wait: %v", c.setAsideErr)
	n.addIf(c.shortage != nil, target.Note, "incoming messages wait: %v", c.shortage)
	n.addIf(c.hasDroppedStale || c.session.HasLeftOut(), target.Note, "while-offline or max-age has dropped messages; the metric shoal_connector_stale_total counts them")
	n.addIf(c.hasDroppedSuspect, target.Warning, "a connection has ended at a message, which was then dropped as stale; if the other broker takes only a lower QoS, set qos in the rules")
	demands := func(holds bool, format string, args ...any) {
		n.addIf(holds, target.Warning, "the other broker "+format, args...)
	}
	demands(c.version != c.firstVersion, "refuses MQTT 5, so the bridge speaks 3.1.1: messages lose their properties, and a ring of bridges is not detected")
	demands(c.isPlainClient && !c.config.NoBridgeBit, "refuses the bridge bit: %s", withoutBridgeBit)
	demands(!c.mayRetain && !c.config.NoRetain, "has no retained messages: %s", withoutRetain)
	isLower, isShorter := c.maxQoS < highestQoS(c.out), c.keptSeconds < c.sessionExpiry
	demands(isLower && c.maxQoS == packet.QoS0, "takes only QoS 0: %s", withQoS0)
	demands(isLower && c.maxQoS == packet.QoS1, "takes QoS 1 at most: messages may arrive twice")
	demands(isShorter && c.keptSeconds == 0, "keeps no session: %s", withoutSession)
	demands(isShorter && c.keptSeconds > 0, "keeps the session for only %v: incoming messages are lost in a longer outage", time.Duration(c.keptSeconds)*time.Second)
	for _, r := range c.wantedSubscriptions() {
		qos, ok := c.granted[r.Filter]
		demands(ok && qos < r.QoS, "grants only QoS %d for %q", qos, r.Filter)
	}
	c.session.SetNotices(append(n, c.chosenNotices()...))
}
