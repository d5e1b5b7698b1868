package session

// Inbound holds the unanswered QoS 1 and 2 messages that a client has sent on one connection.
//
// It counts the client's PUBLISH packets against the Receive Maximum that the server
// announced, in the same way as the client counts them ([MQTT-3.3.4-7], §4.9). It remembers
// the Packet Identifiers of QoS 2 exchanges from PUBLISH to PUBCOMP. It does not remember
// those of QoS 1: a repeated PUBLISH counts as a new message ([MQTT-4.3.2-5]) and gets its
// own answer.
type Inbound struct {
	receiveMaximum int
	// used counts the unanswered PUBLISH packets, less the exchanges of earlier connections that
	// have ended on this one. It may be negative: see Completed.
	used int
	// resumedCredit is how many exchanges of earlier connections may still return quota. A client
	// begins each connection with its full quota. PUBCOMP raises the quota, up to the full
	// one, even if the PUBLISH was sent on an earlier connection.
	resumedCredit int
	isResumed     bool
	ids           exchanges
	// recovered are the Packet Identifiers of exchanges that began on an earlier connection
	// and ended on this one.
	recovered map[uint16]struct{}
}

type inboundStage uint8

const (
	received         inboundStage = iota // PUBREC has not been sent
	recorded                             // PUBREC has been sent
	finishing                            // PUBREL has arrived, PUBCOMP has not been sent
	finishingResumed                     // like finishing, but the exchange began on an earlier connection
)

// InboundResult says what the caller must do after a PUBLISH or a PUBREL.
type InboundResult uint8

const (
	// InboundNew: route the message, and call Answered later.
	InboundNew InboundResult = iota
	// InboundRepeat: the message was accepted before and its PUBREC was sent. Send PUBREC
	// again. Do not route the message again ([MQTT-4.3.3-10]), and do not call Answered.
	InboundRepeat
	// InboundWait: do nothing. This is a repeat, and the first packet's answer (PUBREC or
	// PUBCOMP), which is not sent yet, answers both.
	InboundWait
	// InboundInUse: the exchange with this identifier is between PUBREL and PUBCOMP. Answer
	// PUBREC with 0x91, and do not call Answered.
	InboundInUse
	// InboundExceeded: the client exceeds the Receive Maximum. Send DISCONNECT with 0x93.
	InboundExceeded

	// InboundKnown: the exchange can end. Send PUBCOMP and call Completed.
	InboundKnown
	// InboundUnknown: answer PUBCOMP with 0x92, and do not call Completed. An exchange whose
	// PUBREC has not been sent gets the same answer and does not change: its PUBREL must not
	// reach the shard before its message.
	InboundUnknown
	// InboundAsk: the exchange is unknown here, but the session was resumed, so its shard may
	// know it. Ask the shard. Then send PUBCOMP and call Completed, which returns whether
	// PUBCOMP reports success.
	InboundAsk
)

// NewInbound returns the state for the first connection of a session. receiveMaximum, ≥ 1, is
// the value announced in CONNACK. MQTT 3.1.1 has none: use 65,535.
func NewInbound(receiveMaximum uint16) *Inbound {
	return &Inbound{receiveMaximum: int(receiveMaximum)}
}

// NewResumedInbound returns the state for a connection that resumes a durable session. Only
// the session's shard knows the exchanges of earlier connections, so Pubrel returns
// InboundAsk instead of InboundUnknown.
func NewResumedInbound(receiveMaximum uint16) *Inbound {
	in := NewInbound(receiveMaximum)
	in.isResumed, in.resumedCredit = true, packetIDs
	return in
}

// Unfinished returns the number of PUBLISH packets that count against the Receive Maximum.
func (in *Inbound) Unfinished() int { return max(in.used, 0) }

// Exchanges returns the number of QoS 2 exchanges between PUBLISH and PUBCOMP.
func (in *Inbound) Exchanges() int { return in.ids.n }

// Knows reports whether a Packet Identifier belongs to one of these exchanges.
func (in *Inbound) Knows(id uint16) bool { return in.ids.find(id) != nil }

// Publish records a PUBLISH of QoS 1 or 2. It ignores DUP: within a connection the identifier
// alone shows a repeat ([MQTT-4.3.3-10]), and the shard detects repeats on a new connection.
func (in *Inbound) Publish(qos uint8, id uint16) InboundResult {
	if qos == 2 {
		if e := in.ids.find(id); e != nil {
			return repeatResult(e.stage)
		}
	}
	if in.used >= in.receiveMaximum {
		return InboundExceeded
	}
	in.used++
	if qos == 2 {
		in.ids.add(id, received)
	}
	return InboundNew
}

func repeatResult(s inboundStage) InboundResult {
	switch s {
	case received:
		return InboundWait
	case recorded:
		return InboundRepeat
	}
	return InboundInUse
}

// Answered records that the PUBACK or PUBREC of an InboundNew is being sent; failed means a
// Reason Code ≥ 0x80. PUBACK returns the quota, and so does a failed PUBREC, which also frees
// the identifier.
func (in *Inbound) Answered(qos uint8, id uint16, failed bool) {
	if qos != 2 {
		in.used--
		return
	}
	e := in.ids.find(id)
	switch {
	case e == nil || e.stage == finishingResumed:
	case failed:
		in.forget(id)
	case e.stage == received:
		e.stage = recorded
	}
}

// Pubrel records a PUBREL ([MQTT-4.3.3-11]).
func (in *Inbound) Pubrel(id uint16) InboundResult {
	e := in.ids.find(id)
	switch {
	case e != nil && e.stage >= finishing:
		return InboundWait
	case e != nil && e.stage == received:
		return InboundUnknown
	case e != nil:
		e.stage = finishing
		return InboundKnown
	case in.isResumed:
		in.ids.add(id, finishingResumed)
		return InboundAsk
	}
	return InboundUnknown
}

// Completed records that the PUBCOMP after InboundKnown or InboundAsk is being sent: the
// quota returns and the identifier is free ([MQTT-4.3.3-12]). exists says whether the
// session's shard knew the exchange.
//
// Completed reports whether PUBCOMP must say 0x00. A client that has lost a PUBCOMP with its
// connection must send PUBREL again on the next one ([MQTT-4.4.0-1]). By then the shard has
// ended the exchange. PUBCOMP with 0x92 would be allowed (MQTT 5 §3.7.2.1), but some clients
// treat it as an error and publish the message again. So on a resumed session the first
// PUBREL of an unknown identifier always gets 0x00. Another PUBREL of it gets 0x92 if the
// shard does not know the exchange, because the client has had its PUBCOMP.
func (in *Inbound) Completed(id uint16, exists bool) (success bool) {
	switch e := in.ids.find(id); {
	case e == nil || e.stage < finishing:
	case e.stage == finishing:
		in.forget(id)
	default:
		in.ids.remove(id)
		// Each exchange of an earlier connection returns quota once. Several broken connections may have
		// left more exchanges than one window holds, but never more than there are identifiers. This bound
		// keeps a client from widening its window with invented identifiers.
		//
		// used may become negative. Even if no PUBLISH is unanswered here, the client may have sent some
		// that are still on their way, and this PUBCOMP returns the quota of one of them.
		if in.resumedCredit > 0 {
			in.resumedCredit--
			in.used--
		}
		return in.markRecovered(id) || exists
	}
	return exists
}

// markRecovered records that an exchange of an earlier connection has ended. It reports whether the
// client may still have been waiting for its PUBCOMP. A session has at most maxRecovered open
// exchanges, so any further identifier is invented.
func (in *Inbound) markRecovered(id uint16) bool {
	if _, again := in.recovered[id]; again || len(in.recovered) >= maxRecovered {
		return false
	}
	if in.recovered == nil {
		in.recovered = make(map[uint16]struct{})
	}
	in.recovered[id] = struct{}{}
	return true
}

// forget ends an exchange of this connection and returns its quota.
func (in *Inbound) forget(id uint16) {
	in.ids.remove(id)
	in.used--
}
