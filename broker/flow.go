package broker

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
)

// flow decides when the next packet of a client may be handled. It keeps the client's packets
// in order, and stops reading from the client while too many of its packets are unfinished.
//
// Everybody sees the effects of a connection's packets in the order in which the client sent
// them, although some packets take time:
//
//   - PUBLISH waits until all earlier SUBSCRIBEs and UNSUBSCRIBEs are answered, so that it
//     matches the subscriptions that result from them.
//   - SUBSCRIBE and UNSUBSCRIBE wait for each other, and for the earlier messages that the
//     Link has not settled. They do not wait for messages that wait for disk space: that may
//     take hours, and the client may have to subscribe to the messages that fill the disk.
//     Several packets of one kind are handled at the same time.
//   - DISCONNECT waits for SUBSCRIBE and UNSUBSCRIBE. It need not wait for earlier messages:
//     the Link finishes them after the connection has ended.
//
// A packet that has to wait is put into the connection's line (line.go), and so is every
// later packet that must not overtake it. Acknowledgements, PINGREQ and AUTH do not wait, and
// PUBREL waits only if its PUBLISH is in the line. Packets in the line have been read: they
// take effect even if the network connection ends first.
//
// While the line is empty, the reader handles these packets, otherwise the one goroutine that
// works through the line. "The handler's own" in a comment means that only this handler uses
// a field.
//
// Fields are locked.
type flow struct {
	*conn
	// waits counts the SUBSCRIBE and UNSUBSCRIBE packets in progress, plus one while there is
	// a line. While it is 0, a PUBLISH is handled at once. Reading it needs no lock.
	waits atomic.Int32
	// subscribing and unsubscribing count the unanswered SUBSCRIBE and UNSUBSCRIBE packets.
	// retaining counts the retained messages of QoS 0 that are on their way to their
	// registers. maxAsked and maxRetaining bound them.
	subscribing, unsubscribing, retaining int16
	starved                               bool        // messages from the client wait for disk space
	blocked                               bool        // slowdowns knows that a message waits for a full queue
	finishing                             bool        // the connection ends as soon as everything that has arrived is handled
	asked                                 int32       // weight of the unanswered requests
	incoming                              *incoming   // nil until the first QoS 1 or 2 packet
	line                                  *line       // the packets that wait for earlier ones, nil for none
	names                                 *topicNames // the handler's own, nil until the first PUBLISH
}

// held estimates the memory of everything that is unanswered. Locked.
func (c *flow) held() int {
	n := int(c.asked)
	if c.line != nil {
		n += c.line.bytes
	}
	if c.incoming != nil {
		n += c.incoming.held()
	}
	return n
}

// mayHandle reports whether a packet may be handled now: no packet that it must not overtake
// is in progress. Locked.
func (c *flow) mayHandle(p *held) bool {
	switch p.header.Type {
	case packet.TypePublish:
		return c.subscribing+c.unsubscribing == 0 && !c.awaitsPubrel(p) && !c.isBlocked(p)
	case packet.TypeSubscribe:
		return c.unsubscribing == 0 && c.unsettled() == 0
	case packet.TypeUnsubscribe:
		return c.subscribing == 0 && c.unsettled() == 0
	case packet.TypeDisconnect:
		return c.subscribing+c.unsubscribing == 0 || c.line != nil && c.line.late
	}
	return true
}

// awaitsPubrel reports whether a packet must wait until the client completes a QoS 2 exchange. After
// the connection has ended, no PUBREL will come. Locked.
func (c *flow) awaitsPubrel(p *held) bool {
	return p.id != 0 && c.countsExchanges(p.header) && !c.hasExchange(p.id) && c.phase.Load() < closing
}

// countsExchanges reports whether a PUBLISH begins a QoS 2 exchange that is counted here.
// That is so for MQTT 3 clients, because no Receive Maximum bounds their exchanges.
func (c *flow) countsExchanges(h packet.Header) bool {
	return h.Type == packet.TypePublish && h.Flags>>1&3 == 2 && c.format.version != packet.V5
}

// hasExchange reports whether the client may begin a QoS 2 exchange with this Packet
// Identifier, or has begun it already. Locked.
func (c *flow) hasExchange(id uint16) bool {
	return c.incoming == nil || c.incoming.session.Exchanges() < maxExchanges || c.incoming.session.Knows(id)
}

// publishesHeld is called when messages of the client begin to wait for disk space, and when
// they no longer do.
func (c *flow) publishesHeld(held bool) {
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		return
	}
	c.starved = held
	c.work()
}

// unsettled counts the messages that the Link has got, but whose order relative to later
// packets is not certain yet. Locked.
func (c *flow) unsettled() int {
	if c.starved {
		return 0
	}
	if c.incoming == nil {
		return int(c.retaining)
	}
	return int(c.retaining) + c.incoming.unanswered()
}

// begin records that a SUBSCRIBE or UNSUBSCRIBE, counted in *kind, is in progress.
func (c *flow) begin(kind *int16) {
	c.io.Lock()
	*kind++
	c.waits.Add(1)
	c.io.Unlock()
}

// done undoes begin when the packet is answered. Locked.
func (c *flow) done(kind *int16) {
	*kind--
	c.waits.Add(-1)
	c.work()
}

// Unanswered requests of a client (SUBSCRIBE, UNSUBSCRIBE, PUBREL) are bounded by weight:
// above the bound the client is not read. So a client cannot fill this node's memory while a
// shard is unavailable, and the load that it causes for others is bounded. Publishes have
// their own bound (publisher.go).

// ask records a request before it is sent to the Cluster.
func (c *flow) ask(weight int) {
	c.io.Lock()
	c.asked += int32(weight)
	if c.asked > maxAsked {
		c.io.Pause(pauseAsked)
	}
	c.io.Unlock()
}

// answered records the answer to a request that ask has recorded.
func (c *flow) answered(weight int) {
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		return
	}
	c.asked -= int32(weight)
	if c.io.Paused()&pauseAsked != 0 && c.asked <= maxAsked/2 {
		c.resume(pauseAsked)
	}
}

// filtersWeight estimates the memory that a request with these topic filters takes until it
// is answered.
func filtersWeight[F any](filters []F, name func(F) string) int {
	weight := askedBytes
	for _, f := range filters {
		weight += askedBytes + len(name(f))
	}
	return weight
}

// meterPublish counts a PUBLISH against the client's rates before it is handled. It returns
// an error if the connection must end because a rate is exceeded.
func (c *flow) meterPublish(bytes int) error {
	return c.slowDown(c.accepted.bounds.Publish(bytes), admission.LimitPublishRate, packet.TypePublish)
}

// meterRequest is meterPublish for SUBSCRIBE, UNSUBSCRIBE and PINGREQ.
func (c *flow) meterRequest(t packet.Type) error {
	return c.slowDown(c.accepted.bounds.Request(), admission.LimitRequestRate, t)
}

// slowDown stops reading from the client for a while, or returns the error that ends its
// connection.
func (c *flow) slowDown(wait time.Duration, hit admission.Limit, t packet.Type) error {
	if wait <= 0 {
		return nil
	}
	if c.accepted.bounds.Disconnect {
		return c.node.admission.Refuse(hit, t)
	}
	c.node.admission.Count(hit)
	c.io.Lock()
	defer c.io.Unlock()
	if c.phase.Load() != serving || c.io.Paused()&pauseRate != 0 {
		return nil
	}
	c.io.Pause(pauseRate)
	c.io.Hold()
	passingOf(c.conn).slowed = time.AfterFunc(wait, c.readAgain)
	return nil
}

// readAgain ends the pause of slowDown.
func (c *flow) readAgain() {
	c.io.Lock()
	defer c.unlock()
	c.io.Release()
	c.resume(pauseRate)
}

// stopSlowing ends the pause of slowDown when the connection ends. Locked.
func (c *flow) stopSlowing() {
	if p := c.passing; p != nil && p.slowed != nil && p.slowed.Stop() {
		c.io.Release()
	}
}
