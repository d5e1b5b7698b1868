package broker

import "github.com/shoalmq/shoal/broker/packet"

// This file decides when the next packet of a client may be handled. It keeps the client's packets
// in order, and stops reading from the client while too many of them are unfinished.
//
// Everybody sees the effects of a connection's packets in the order in which the client sent
// them, although some packets take time:
//
//   - PUBLISH waits until all earlier SUBSCRIBEs and UNSUBSCRIBEs are answered, so that it
//     matches the subscriptions that result from them.
//   - SUBSCRIBE and UNSUBSCRIBE wait for each other, and for the earlier messages that the
//     Link has not settled. They do not wait for messages that wait for room: that may
//     take hours, and the client may have to subscribe to the messages that fill the disk.
//     Several packets of one kind are handled at the same time.
//   - DISCONNECT waits for SUBSCRIBE and UNSUBSCRIBE. It need not wait for earlier messages:
//     the Link finishes them after the connection has ended.
//   - PUBLISH, SUBSCRIBE and UNSUBSCRIBE wait while the client's gate is closed or the cluster pauses (gate.go),
//     and while a QoS 0 message waits for earlier ones (publish_order.go).
//   - PUBLISH waits while the client has too many unfinished ones (excess.go).
//   - PUBLISH and SUBSCRIBE wait until the client's access.TopicService has answered (topic_service.go).
//
// A SUBSCRIBE that may name a history is always pending, because its handler asks the cluster (history.go).
//
// A packet that has to wait becomes pending (pending.go), and so does every later packet that
// must not overtake it. Acknowledgements, PINGREQ and AUTH do not wait, and PUBREL waits only if
// its PUBLISH is pending. Pending packets have been read: they take effect even if the network
// connection ends first.
//
// One goroutine at a time handles these ordered packets. It is called the packet handler: the
// reader while nothing is pending, otherwise the goroutine in handlePending.

// unansweredBytes estimates the memory of everything that is unanswered. Locked.
func (c *conn) unansweredBytes() int {
	n := int(c.requestBytes)
	if c.pending != nil {
		n += c.pending.bytes
	}
	if c.incoming != nil {
		n += c.incoming.memoryBytes()
	}
	return n
}

// mayHandle reports whether a packet may be handled now: no packet that it must not overtake
// is in progress. Locked.
func (c *conn) mayHandle(p *pendingPacket) bool {
	switch p.header.Type {
	case packet.TypePublish:
		return c.subscribing+c.unsubscribing+c.following == 0 && !c.isExcess(p) && !c.mustWait() && !c.awaitsAnswer(p)
	case packet.TypeSubscribe:
		return c.unsubscribing+c.following == 0 && c.unsettledMessages() == 0 && !c.mustWait() && !c.awaitsAnswer(p)
	case packet.TypeUnsubscribe:
		return c.subscribing+c.following == 0 && c.unsettledMessages() == 0 && !c.mustWait()
	case packet.TypeDisconnect:
		return c.subscribing+c.unsubscribing == 0 || c.pending != nil && c.pending.overdue
	}
	return true
}

// unsettledMessages counts the messages that the Link has got, but whose order relative to later
// packets is not certain yet. Locked.
func (c *conn) unsettledMessages() int {
	if c.awaitsRoom {
		return 0
	}
	return int(c.retaining) + c.incoming.unanswered()
}

// beginBarrier records that a packet for which others wait, counted in *kind, is in progress.
func (c *conn) beginBarrier(kind *int16) {
	c.io.Lock()
	*kind++
	c.barriers.Add(1)
	c.unlock()
}

// endBarrier undoes beginBarrier when the packet is answered. Locked.
func (c *conn) endBarrier(kind *int16) {
	*kind--
	c.barriers.Add(-1)
	c.resumePending()
}

// The memory of a client's unanswered requests (SUBSCRIBE, UNSUBSCRIBE, PUBREL) is limited: above
// maxRequestBytes the client is not read. So a client cannot fill this node's memory while a shard
// is unavailable, and the load that it causes for others is bounded. Publishes have their own
// limit: see pausePublisher.

// beginRequest records a request before it is sent to the Cluster.
func (c *conn) beginRequest(bytes int) {
	c.io.Lock()
	c.requestBytes += int32(bytes)
	if c.requestBytes > maxRequestBytes {
		c.io.Pause(pauseRequests)
	}
	c.unlock()
}

// endRequest undoes beginRequest when the request is answered.
func (c *conn) endRequest(bytes int) {
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		return
	}
	c.requestBytes -= int32(bytes)
	if c.io.Paused()&pauseRequests != 0 && c.requestBytes <= maxRequestBytes/2 {
		c.resume(pauseRequests)
	}
}

// filtersBytes estimates the memory that a request with these topic filters takes until it
// is answered.
func filtersBytes[F any](filters []F, name func(F) string) int {
	bytes := requestOverheadBytes
	for _, f := range filters {
		bytes += requestOverheadBytes + len(name(f))
	}
	return bytes
}
