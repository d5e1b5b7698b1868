// Package permits caches, for one connection, the answers of an external authorization service (access.TopicService),
// such as "this client may publish to a/b". It also tells the broker which question to ask next. It sends no request
// and reads no clock.
//
// An answer is in use if a subscription or the Will relies on it, or if more than one message has needed it.
// Such an answer is renewed in the background when it expires, so a steady client never waits.
// Any other is renewed by the next packet that needs it, which waits for that.
package permits

import (
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

const (
	// MaxBytes bounds the answers on which no subscription relies: some 2,400 topics of 50 bytes.
	MaxBytes = 512 << 10
	// entryBytes is the memory of an entry and of its place in the map, without the topic.
	entryBytes = 168
	// MaxRequests bounds the requests that run for one connection. Refreshes get half of them.
	MaxRequests = 16
	// retryInterval is how long a question rests after a failure.
	retryInterval = 5 * time.Second
)

// Cache has the answers for one connection. It is safe for concurrent use, and its lock guards memory only.
type Cache struct {
	valid, grace time.Duration

	mu      sync.Mutex
	entries map[access.TopicQuestion]*entry
	// filters has the entries about each Topic Filter, by QoS.
	filters topic.Trie[[3]*entry]
	// subscriptions has the entries that each subscription holds.
	subscriptions map[string][]*entry
	// bytes is the memory of entries and subscriptions, and spareBytes that of the entries which nothing holds.
	bytes, spareBytes int
	started           []Ask    // not yet returned by Asks
	due               []*entry // wait for their refresh
	running           int
	will              *entry // nil for none
	deniesWill        bool
}

// entry is a question, and what is known of its answer.
type entry struct {
	question access.TopicQuestion
	answer   access.TopicAnswer // "" before the first one
	err      error              // of the latest request
	expires  time.Duration
	retryAt  time.Duration
	// holds counts the subscriptions and unanswered SUBSCRIBEs that rely on it, and subscriptions only the former.
	holds, subscriptions int32

	isAsking bool
	// isAwaited: the packet for which it was asked is still to come. isUsed: another one has used the answer.
	isAwaited, isUsed bool
	// hasLapsed: it has expired while it was not in use, so it allows no delivery.
	hasLapsed bool
}

func (e *entry) size() int { return entryBytes + len(e.question.Topic) }

func (e *entry) isAllowed() bool { return e.answer == access.TopicAllowed }

// Ask is a request that the holder has to send. It must report the result to Answered.
type Ask struct {
	Question  access.TopicQuestion
	IsRefresh bool
}

// Verdict is the state of a packet's questions. In the zero value, it has to wait.
type Verdict struct {
	Answer access.TopicAnswer
	Err    error
}

// Waits reports whether there is neither an answer nor a failure yet.
func (v Verdict) Waits() bool { return v.Answer == "" && v.Err == nil }

// New returns an empty Cache with the times of access.TopicService.
func New(valid, grace time.Duration) *Cache {
	return &Cache{valid: valid, grace: grace, entries: map[access.TopicQuestion]*entry{}}
}

// Bytes estimates the memory of the Cache.
func (c *Cache) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes + c.filters.Bytes()
}

// Decide returns the verdict for the question of the next packet. Call it again after each answer while it waits.
func (c *Cache) Decide(q access.TopicQuestion, now time.Duration) Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.decide(c.find(q), now)
}

func (c *Cache) decide(e *entry, now time.Duration) Verdict {
	if e.answer == "" || now >= e.expires {
		c.start(e, now)
		// The renewal of an answer in use has begun when it expired. Any other may be much older than the service's mind.
		switch hasFailed := e.err != nil && now < e.retryAt; {
		case c.servesOn(e, now) && (hasFailed || e.isUsed || e.holds > 0):
		case hasFailed:
			return Verdict{Err: e.err}
		default:
			return Verdict{}
		}
	}
	e.isUsed, e.isAwaited, e.hasLapsed = e.isUsed || !e.isAwaited, false, false
	return Verdict{Answer: e.answer}
}

// servesOn reports whether an answer may be used after it has expired. A denial never is: it would drop a message
// because of an outage.
func (c *Cache) servesOn(e *entry, now time.Duration) bool {
	return e.isAllowed() && now < e.expires+c.grace
}

// Prepare asks a question of a later packet. It returns false if too many requests are running for that.
func (c *Cache) Prepare(q access.TopicQuestion, now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.prepare(q, now)
}

func (c *Cache) prepare(q access.TopicQuestion, now time.Duration) bool {
	if c.running >= MaxRequests {
		return false
	}
	if e := c.find(q); e.answer == "" || now >= e.expires {
		c.start(e, now)
	}
	return true
}

// find returns the entry of a question, and adds it if need be.
func (c *Cache) find(q access.TopicQuestion) *entry {
	if e := c.entries[q]; e != nil {
		return e
	}
	c.evict(entryBytes + len(q.Topic))
	q.Topic = strings.Clone(q.Topic)
	e := &entry{question: q}
	c.entries[q] = e
	c.bytes, c.spareBytes = c.bytes+e.size(), c.spareBytes+e.size()
	if q.Subscribe {
		c.filters.Grow(q.Topic)[q.QoS] = e
	}
	return e
}

// evict makes room for a new entry. It takes any: if the least recently used went first, a gateway with one topic too many
// would miss every time.
func (c *Cache) evict(bytes int) {
	for _, e := range c.entries {
		if c.spareBytes+bytes <= MaxBytes {
			return
		}
		if e.holds == 0 && !e.isAsking {
			c.remove(e)
		}
	}
}

func (c *Cache) remove(e *entry) {
	q := e.question
	delete(c.entries, q)
	c.bytes, c.spareBytes = c.bytes-e.size(), c.spareBytes-e.size()
	if q.Subscribe {
		byQoS := c.filters.Find(q.Topic)
		if byQoS[q.QoS] = nil; *byQoS == [3]*entry{} {
			c.filters.Delete(q.Topic)
		}
	}
}

// start begins the request for a packet, if it may.
func (c *Cache) start(e *entry, now time.Duration) {
	if !e.isAsking && now >= e.retryAt && c.running < MaxRequests {
		e.isAsking, e.isAwaited, c.running = true, true, c.running+1
		c.started = append(c.started, Ask{Question: e.question})
	}
}

// Asks returns the requests to send now. Call it after all methods that take the time.
func (c *Cache) Asks(now time.Duration) (list []Ask) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(c.due) > 0 && c.running < MaxRequests/2; c.due = c.due[1:] {
		if e := c.due[0]; c.entries[e.question] == e && !e.isAsking && now >= max(e.expires, e.retryAt) {
			e.isAsking, c.running = true, c.running+1
			c.started = append(c.started, Ask{Question: e.question, IsRefresh: true})
		}
	}
	list, c.started = c.started, nil
	return list
}

// Answered takes the result of a request.
func (c *Cache) Answered(a Ask, answer access.TopicAnswer, err error, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[a.Question]
	c.running--
	isUnknown := errors.Is(err, access.ErrUnknownTopic)
	if e == c.will && (err == nil || isUnknown) {
		c.deniesWill = isUnknown || answer != access.TopicAllowed
	}
	if e.isAsking, e.err = false, err; err != nil {
		if e.retryAt = now + retryInterval; isUnknown { // finding that out takes many requests
			e.retryAt = now + max(retryInterval, c.valid)
		}
		return
	}
	e.answer, e.expires, e.isUsed, e.hasLapsed = answer, now+c.valid, false, false
}

// Sweep renews the expired answers that are in use, and forgets those that serve no more. It returns when to call it
// again. overdue says that a subscription has outlived its answer and the grace, and that its renewal fails.
func (c *Cache) Sweep(now time.Duration) (again time.Duration, overdue bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	again, c.due = now+c.valid, nil
	for _, e := range c.entries {
		switch {
		case now < e.expires:
			again = min(again, e.expires)
		case e.holds > 0, e.isUsed && now < e.expires+c.grace:
			overdue = overdue || e.holds > 0 && e != c.will && e.isAllowed() && e.err != nil && !c.servesOn(e, now)
			again, c.due = min(again, max(now, e.retryAt), max(now, e.expires+c.grace)), append(c.due, e)
		case e.isAsking, now < e.retryAt, c.servesOn(e, now):
			e.hasLapsed = true
		default:
			c.remove(e)
		}
	}
	return again, overdue
}
