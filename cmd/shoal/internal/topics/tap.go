package topics

import (
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/event"
)

// IdleTime is how long a Tap or a Tree keeps running after its last request.
const IdleTime = 30 * time.Second

// Tap watches the messages that are published at this node, as long as its methods are called.
// Safe for concurrent use.
type Tap struct {
	node   string
	events *event.Recorder
	bytes  int64

	mu    sync.Mutex // guards the rest
	watch *watch     // nil while nobody watches
	used  time.Time  // the last request
}

// NewTap returns the Tap of a node. The package comment says what bytes bounds.
func NewTap(node string, events *event.Recorder, bytes int64) *Tap {
	return &Tap{node: node, events: events, bytes: bytes}
}

// use returns the running watch, which it starts if necessary.
func (t *Tap) use() *watch {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.useLocked()
}

func (t *Tap) useLocked() *watch {
	t.used = time.Now()
	if t.watch == nil {
		t.watch = newWatch(t.bytes)
		t.events.SetObserver(t.watch.observe)
		time.AfterFunc(IdleTime, t.stopIfIdle)
	}
	t.watch.adjustSampling(t.used)
	t.watch.unfollowIdle(t.used)
	return t.watch
}

// Forget forgets all messages, because some were erased. The counts begin again.
func (t *Tap) Forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.watch != nil {
		t.watch = newWatch(t.bytes)
		t.events.SetObserver(t.watch.observe)
	}
}

func (t *Tap) stopIfIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if left := IdleTime - time.Since(t.used); left > 0 {
		time.AfterFunc(left, t.stopIfIdle)
		return
	}
	t.events.SetObserver(nil)
	t.watch = nil
}

// Cursor says which changes of a Tap a reader has. The zero value means none.
type Cursor struct {
	// Watch identifies a run of the Tap. Counts begin at 0 in each.
	Watch uint64
	// Versions has the version of each stripe that the reader has, 0 if it has not read the stripe.
	Versions []uint64
	// Stripe is the one to read next.
	Stripe int
}

// Change is the state of a topic at one node.
type Change struct {
	Topic string `json:"t"`
	// Messages is the count since the watch began.
	Messages  uint64 `json:"n"`
	AgeMillis int64  `json:"a,omitempty"`
	// SpanMillis is the time from the first of the messages to the last, rounded up.
	SpanMillis int64 `json:"s,omitempty"`
	// Earlier means that the messages may be older than the reader, so they say nothing about a rate.
	Earlier bool `json:"e,omitempty"`
}

// Changes is the answer of Tap.Changes.
type Changes struct {
	Topics []Change
	Next   Cursor
	// Seconds is how long the watch has run.
	Seconds float64
	// Sampling is the highest n for which the watch has counted only one of n messages.
	Sampling uint32
	// Full means that topics were left out.
	Full bool
}

// maxChanges is about how many topics one answer has. The others follow in the next ones. Answers are small,
// so that even a very busy node sends them in time.
const maxChanges = 4000

// Changes returns the topics that got messages since the cursor.
func (t *Tap) Changes(c Cursor) Changes {
	w := t.use()
	next := Cursor{Watch: w.id, Versions: make([]uint64, stripes)}
	if c.Watch == w.id {
		copy(next.Versions, c.Versions)
		next.Stripe = max(c.Stripe, 0) % stripes
	}
	var list []Change
	for n := 0; n < stripes && len(list) < maxChanges; n++ {
		i := next.Stripe
		list, next.Versions[i] = w.stripes[i].appendChanges(list, next.Versions[i], time.Since(w.start))
		next.Stripe = (i + 1) % stripes
	}
	return Changes{Topics: list, Next: next, Seconds: time.Since(w.start).Seconds(), Sampling: w.peakSampling.Load(), Full: w.full.Load()}
}

// Previews returns the beginning of the last payload of each topic; "" if there is no text.
func (t *Tap) Previews(topics []string) []string {
	w := t.use()
	previews := make([]string, len(topics))
	for i, name := range topics {
		s := w.stripeOf(name)
		s.mu.Lock()
		if e := s.byTopic[name]; e != nil {
			previews[i] = e.last.preview()
		}
		s.mu.Unlock()
	}
	return previews
}

// RecentQuery asks for the messages of a topic that a node got after a time on its own clock.
type RecentQuery struct {
	Topic string
	After time.Time
}

// Recent is the answer of Tap.Recent.
type Recent struct {
	Messages []Message // the oldest first
	// Skipped means that messages came too fast to keep all of them.
	Skipped bool
}

// Recent returns the latest messages of a topic. At first that is only the last one. From then on the
// Tap keeps a history of the topic, as long as somebody asks for it.
func (t *Tap) Recent(q RecentQuery) Recent {
	t.mu.Lock()
	w := t.useLocked()
	h := w.follow(q.Topic, t.used)
	t.mu.Unlock()
	var after time.Duration
	if !q.After.IsZero() {
		after = max(q.After.Sub(w.start), 0)
	}
	records, skipped := w.recent(q.Topic, h, after)
	r := Recent{Skipped: skipped && !q.After.IsZero()}
	for i := range records {
		r.Messages = append(r.Messages, records[i].toMessage(t.node, w.start))
	}
	return r
}
