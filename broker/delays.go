package broker

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// This file tells why a client has to wait although its connection stays. Pauses that come and go are added up for a minute, by
// client, so that they outlast a reconnect. The others are read from the connection when somebody asks.

const (
	// The last minute is kept in delaySlots parts.
	delaySlots  = 12
	delaySlot   = 5 * time.Second
	delayWindow = delaySlots * delaySlot
	// lastingDelay is the part of delayWindow that no ordinary burst reaches.
	lastingDelay = 40 * time.Second
	// maxDelayRecords bounds the memory to about 5 MB. Above it, the least delayed of delayEvictionSample records goes.
	maxDelayRecords     = 16_384
	delayEvictionSample = 4
	// untilEnded is the length of a pause whose end is not known.
	untilEnded = 100 * 365 * 24 * time.Hour
)

// DelayCause says what holds a client back.
type DelayCause string

// The first five causes are added up.
const (
	DelayRate         DelayCause = "rate_limit"
	DelayBackpressure DelayCause = "backpressure" // Detail is the subscriber, or empty for the way between nodes
	DelayBlocked      DelayCause = "queue_full"   // Detail is the subscriber
	DelayRetained     DelayCause = "retained_limit"
	DelayRefused      DelayCause = "refused" // a limit has refused a message; Detail says which

	DelayDisk     DelayCause = "disk"
	DelayMemory   DelayCause = "memory"
	DelayCluster  DelayCause = "no_majority"
	DelayBackEnd  DelayCause = "back_end"
	DelayUnacked  DelayCause = "receive_maximum"
	DelayRequests DelayCause = "requests"
	DelayOutput   DelayCause = "slow_reader"
)

// Delay says that a client has had to wait in the last minute, or waits now.
type Delay struct {
	// Client and User may be shortened.
	Client, User, Listener string
	Cause                  DelayCause
	Rate                   admission.Rate // for DelayRate
	Detail                 string
	// Lately is how long it has waited in the last minute, 0 if that is not measured. Ago is 0 while it waits.
	Lately, Ago time.Duration
	// Since is when the series of waits began, zero if that is not known.
	Since time.Time
}

// IsLasting reports whether the client has waited for most of the last minute.
func (d *Delay) IsLasting() bool { return d.Lately >= lastingDelay }

// Delays returns the delays of a client, or of all for "", the longest first. of is the client's connection, or nil.
func (b *Broker) Delays(client string, of session.Sink) []Delay {
	list := b.delays.list(client, false, b.metrics.clock())
	if c, ok := of.(*conn); ok {
		c.io.Lock()
		defer c.unlock()
		if cause := c.presentDelay(); cause != "" {
			list = append(list, c.describeDelay(Delay{Cause: cause}))
		}
	}
	return list
}

// UserDelays returns how long the rate limits that a user's clients share have held any of them back, the longest first. Client is
// the one that has waited last. This also finds a device that takes a new Client Identifier at each connect.
func (b *Broker) UserDelays() []Delay { return b.delays.list("", true, b.metrics.clock()) }

// presentDelay returns what the connection waits for now, apart from the causes that are added up. Locked.
func (c *conn) presentDelay() DelayCause {
	if c.phase.Load() != phaseServing {
		return ""
	}
	paused, isPending := c.io.Paused(), c.pending != nil && !c.pending.running
	switch {
	case c.broker.isPaused() || c.gate != nil && !c.gate.proof.IsOpen():
		return DelayCluster
	case c.awaitsDisk:
		return DelayDisk
	case paused&pauseMemory != 0:
		return DelayMemory
	case c.awaitsRoom: // that is added up
		return ""
	case isPending && c.service != nil && c.service.next.verdict.Waits() && c.subscribing+c.unsubscribing+c.following == 0 && paused&handlingPauses == 0:
		return DelayBackEnd
	case paused&pausePublish != 0, isPending && len(c.pending.packets) > 0 && c.isExcess(&c.pending.packets[0]),
		c.format.version == packet.V5 && c.incoming != nil && c.incoming.session.Unfinished() >= int(c.accepted.bounds.Load().ReceiveMaximum):
		return DelayUnacked
	case paused&pauseRequests != 0:
		return DelayRequests
	case paused&transport.PauseOutput != 0 || c.io.Pending() >= c.broker.config.MaxOutputBytes/2:
		return DelayOutput
	}
	return ""
}

// describeDelay adds the client to d. Locked.
func (c *conn) describeDelay(d Delay) Delay {
	d.Client, d.User, d.Listener = shortened(c.accepted.clientID), shortened(usernameOr(c.identity, "")), c.listener.name
	d.Detail = shortened(d.Detail)
	return d
}

// shortened returns a text that does not keep a long one in memory.
func shortened(text string) string {
	if short := access.Logged(text); len(short) != len(text) {
		return strings.Clone(short)
	}
	return text
}

// beginDelay records that the client waits from now on, until endDelay or for most. It warns of a rate limit that keeps biting. Locked.
func (c *conn) beginDelay(d Delay, most time.Duration) {
	b := c.broker
	now := b.metrics.clock()
	d = b.delays.begin(c, c.describeDelay(d), now, most)
	if d.Cause == DelayRate && d.Rate.Scope != admission.PerTenant && d.IsLasting() && b.delays.logGate.allow(now, delayWindow) {
		b.log.Warn("a rate limit has held a client back for most of a minute, so its messages come late", "client", d.Client, "user", d.User,
			"limit", d.Rate.Key, "per_second", d.Rate.PerSecond, "for_each", d.Rate.Scope, "remedy", "let it send less, or raise the limit that shoal health names")
	}
}

func (c *conn) endDelay(cause DelayCause) { c.broker.delays.end(c, cause, c.broker.metrics.clock()) }

// delayTable has the delays of the last minute. Its times are those of metrics.clock. Safe for concurrent use.
type delayTable struct {
	logGate logGate

	mu      sync.Mutex // no other lock is taken while it is held
	records map[delayKey]*delayRecord
}

// delayKey has a hash, because a Client Identifier may have 64 KiB.
type delayKey struct {
	client uint64
	cause  DelayCause
	ofUser bool // client is the hash of a user
}

var delaySeed = maphash.MakeSeed()

func delayKeyOf(client string, cause DelayCause) delayKey {
	return delayKey{client: maphash.String(delaySeed, client), cause: cause}
}

// userRateKey is the key for the rate limits that the clients of c's user share.
func userRateKey(c *conn) delayKey {
	key := delayKeyOf(c.accepted.namespace.MountClient(usernameOr(c.identity, "")), DelayRate)
	key.ofUser = true
	return key
}

type delayRecord struct {
	delay Delay
	// waiter is the connection that has paused last, until it goes on. That is at until, or earlier.
	waiter *conn
	until  time.Duration
	// slots have the waits up to countedTo.
	slots     [delaySlots]time.Duration
	countedTo time.Duration
}

// at returns the delay as it is now.
func (r *delayRecord) at(now time.Duration) Delay {
	for r.countedTo = max(r.countedTo, now-delayWindow-delaySlot); r.countedTo < now; {
		slot := r.countedTo / delaySlot
		end := min(now, (slot+1)*delaySlot)
		r.slots[slot%delaySlots] += max(min(end, r.until)-r.countedTo, 0)
		if r.countedTo = end; end%delaySlot == 0 {
			r.slots[(slot+1)%delaySlots] = 0
		}
	}
	d := r.delay
	for _, waited := range r.slots {
		d.Lately += waited
	}
	d.Ago = max(now-r.until, 0)
	return d
}

func (t *delayTable) begin(c *conn, d Delay, now, most time.Duration) Delay {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d.Cause == DelayRate && d.Rate.Scope == admission.PerUser {
		r := t.note(userRateKey(c), d, now)
		r.until = max(r.until, now+most) // the user's debt outlasts the connection
	}
	r := t.note(delayKeyOf(c.accepted.clientID, d.Cause), d, now)
	if r.until, r.waiter = now+most, nil; most > 0 {
		r.waiter = c
	}
	return r.at(now)
}

// note returns the record of key, which is counted up to now and describes d. The caller holds mu.
func (t *delayTable) note(key delayKey, d Delay, now time.Duration) *delayRecord {
	r := t.records[key]
	if r == nil || r.at(now).Ago >= delayWindow {
		t.makeRoom(now)
		r = &delayRecord{delay: Delay{Since: time.Now()}, countedTo: now}
		t.records[key] = r
	}
	d.Since = r.delay.Since
	r.delay = d
	return r
}

func (t *delayTable) makeRoom(now time.Duration) {
	if t.records == nil {
		t.records = map[delayKey]*delayRecord{}
	}
	if len(t.records) < maxDelayRecords {
		return
	}
	var victim delayKey
	least, left := untilEnded, delayEvictionSample
	for key, r := range t.records {
		if lately := r.at(now).Lately; lately < least {
			victim, least = key, lately
		}
		if left--; left == 0 {
			break
		}
	}
	delete(t.records, victim)
}

// end does nothing if a later connection of the client waits by now.
func (t *delayTable) end(c *conn, cause DelayCause, now time.Duration) {
	key := delayKeyOf(c.accepted.clientID, cause)
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.records[key]; r != nil && r.waiter == c {
		r.waiter, r.until = nil, min(r.until, now)
	}
}

// shortenRate notes that new rate limits hold back the client and its user no longer than until.
func (t *delayTable) shortenRate(c *conn, until time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range []delayKey{delayKeyOf(c.accepted.clientID, DelayRate), userRateKey(c)} {
		if r := t.records[key]; r != nil {
			r.until = min(r.until, until)
		}
	}
}

// list returns the longest first. It also forgets what is too old.
func (t *delayTable) list(client string, ofUsers bool, now time.Duration) (list []Delay) {
	hash := maphash.String(delaySeed, client)
	t.mu.Lock()
	for key, r := range t.records {
		if now-r.until >= delayWindow {
			delete(t.records, key)
		} else if key.ofUser == ofUsers && (client == "" || key.client == hash) {
			list = append(list, r.at(now))
		}
	}
	t.mu.Unlock()
	slices.SortFunc(list, func(x, y Delay) int {
		return cmp.Or(cmp.Compare(y.Lately, x.Lately), cmp.Compare(x.Client, y.Client), cmp.Compare(x.Cause, y.Cause))
	})
	return list
}
