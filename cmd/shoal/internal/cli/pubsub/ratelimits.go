package pubsub

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file lets bench say that it has measured a rate limit, and not the broker.

// lateEnd is how long after its last message was due a run may end without having fallen behind.
const lateEnd = 200 * time.Millisecond

// noteRateLimits keeps the limits that a server names in the CONNACK of a publisher.
func (l *benchRun) noteRateLimits(ack *packet.Connack) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range ack.UserProperties {
		if r, ok := admission.ParseRate(p.Value); ok && p.Key == admission.RateProperty && !slices.Contains(l.rateLimits, r) {
			l.rateLimits = append(l.rateLimits, r)
		}
	}
}

// exceededRateLimits describes the limits that allow less than the run has asked for.
func (l *benchRun) exceededRateLimits(r *result) (list []string) {
	f := l.flags
	isMeasured := f.qos > 0 || len(l.subscribers) > 0 // otherwise the sockets hide the wait
	if len(l.publishers) == 0 || isMeasured && r.Unsent == 0 && l.end.Sub(l.start) < f.duration+lateEnd {
		return nil
	}
	for _, limit := range l.rateLimits {
		perSecond, shares, who := limit.PerSecond, min(len(l.options.Servers), len(l.publishers)), "all clients of a "+limit.Scope+" on a node"
		amount := strconv.FormatFloat(perSecond, 'f', -1, 64)
		if limit.Key == admission.KeyPublishBytesRate {
			amount = value.SizeText(int64(perSecond))
			perSecond /= float64(len(l.publishers[0].topic) + f.size)
		}
		if limit.Scope == admission.PerClient {
			shares, who = len(l.publishers), "each client"
		}
		// A limit also lets the messages of one second pass at once.
		if seconds := f.duration.Seconds(); f.rate*seconds > perSecond*float64(shares)*(seconds+1) {
			list = append(list, fmt.Sprintf("%s: %s for %s, which is %.0f of these messages a second", limit.Key, amount, who, perSecond))
		}
	}
	return list
}
