package pubsub

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
	"github.com/shoalmq/shoal/cmd/internal/tally"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// benchRun is one run of bench. Message k is due at a fixed time, and belongs to publisher k modulo
// their number. If the publisher cannot send it at that time, it sends it as soon as it can. The
// latency still counts from when it was due.
type benchRun struct {
	plan     plan
	flags    *benchFlags
	options  mqttclient.Options // options that every client uses
	id       uint64             // in each message, so that other messages are ignored
	hub      *transport.Hub
	progress io.Writer // nil for none

	start, end  time.Time   // when message 0 was due, and when the last one had arrived
	stopped     atomic.Bool // publishers send nothing more
	publishers  []*publisher
	subscribers []*subscriber

	measurements
	errorCounter

	mu         sync.Mutex // guards the fields below
	clients    []*mqttclient.Client
	rateLimits []admission.Rate
}

// measurements are the results of a run. Any goroutine may update them.
type measurements struct {
	connected, sent, acknowledged, delivered, duplicates, reconnects atomic.Int64
	connectLatency, ackLatency, deliveryLatency, generatorLag        tally.Latencies
}

const (
	// headerBytes is the part of a payload that says which message it is: the run, the publisher, and
	// its number among the publisher's messages.
	headerBytes = 16
	// maxConcurrentConnects is how many clients connect at the same time before a run begins.
	maxConcurrentConnects = 100
	// A missing message counts as lost once nothing has arrived for idleTimeout. A durable session gets
	// more time, because it may have to wait for new leaders.
	idleTimeout, durableIdleTimeout = 5 * time.Second, answerTimeout
	// catchUpTime is how long publishers may still send overdue messages after the last message was
	// due.
	catchUpTime = 10 * time.Second
	// durableExpirySeconds is how long the sessions of a durable run survive if bench is killed.
	durableExpirySeconds = 600
)

func newBenchRun(f *benchFlags, p plan, o mqttclient.Options) *benchRun {
	l := &benchRun{plan: p, flags: f, options: o, id: rand.Uint64()}
	l.options.Window = f.window
	l.options.Lost = func(error) { l.reconnects.Add(1) }
	return l
}

// run connects the clients, publishes, and waits for what is on its way.
func (l *benchRun) run(ctx context.Context) error {
	l.hub = mqttclient.NewHub()
	defer l.hub.Close() // after all clients
	defer l.close()
	run := l.runConnections
	if l.plan.publishers > 0 {
		if err := l.prepare(ctx); err != nil {
			return err
		}
		run = l.runMessages
	}
	l.start = time.Now()
	stop := l.showProgress()
	run(ctx)
	stop()
	l.close()
	return l.errorCounter.err()
}

// runConnections opens a connection whenever one is due.
func (l *benchRun) runConnections(ctx context.Context) {
	var openers sync.WaitGroup
	l.pace(ctx, l.plan.subscribers, func(k int) {
		openers.Go(func() {
			if _, err := l.open(ctx, fmt.Sprint(k), k, l.options); err != nil {
				l.fail(err)
				return
			}
			l.connected.Add(1)
			l.connectLatency.Add(time.Since(l.start) - l.dueTime(k))
		})
	})
	openers.Wait()
	l.end = time.Now()
	select {
	case <-time.After(l.flags.duration):
	case <-ctx.Done():
	}
}

// runMessages publishes all messages, and waits until they have arrived. If ctx ends, it sends
// nothing more.
func (l *benchRun) runMessages(ctx context.Context) {
	total := int(l.flags.rate * l.flags.duration.Seconds())
	l.pace(ctx, max(total, 1), func(k int) { l.publishers[k%len(l.publishers)].markDue() })
	quiet := idleTimeout
	if l.plan.durable {
		quiet = durableIdleTimeout
	}
	const pollInterval = 10 * time.Millisecond
	l.end = time.Now()
	for last, paced := int64(-1), l.end; !l.isSettled() && time.Since(l.end) < quiet; time.Sleep(pollInterval) {
		if now := l.sent.Load() + l.acknowledged.Load() + l.delivered.Load(); now != last {
			last, l.end = now, time.Now()
		}
		if ctx.Err() != nil || time.Since(paced) > catchUpTime {
			l.stopped.Store(true)
		}
	}
}

// dueTime returns when message or connection k is due, as time since the start.
func (l *benchRun) dueTime(k int) time.Duration {
	return time.Duration(float64(k) / l.flags.rate * float64(time.Second))
}

// pace calls release for each of n things when it is due, until ctx ends. release does not wait
// for a server.
func (l *benchRun) pace(ctx context.Context, n int, release func(k int)) {
	const longestSleep = 100 * time.Millisecond // then it looks at ctx
	for k := 0; k < n && ctx.Err() == nil; {
		late := time.Since(l.start) - l.dueTime(k)
		if late < 0 {
			sleep(min(-late, longestSleep))
			continue
		}
		l.generatorLag.Add(late)
		release(k)
		k++
	}
}

// prepare connects all subscribers, and then all publishers. Each publisher's subscriber is at
// another server, if there are several.
func (l *benchRun) prepare(ctx context.Context) error {
	for i := range l.plan.publishers {
		topic := fmt.Sprintf("%s/%016x/%d", cmp.Or(l.flags.topic, benchTopic), l.id, i)
		l.publishers = append(l.publishers, &publisher{run: l, index: i, topic: []byte(topic)})
	}
	for i := range l.plan.subscribers {
		p := l.publishers[i%len(l.publishers)]
		p.subscribers++
		l.subscribers = append(l.subscribers, &subscriber{run: l, publisher: p})
	}
	err := inParallel(len(l.subscribers), func(i int) error { return l.subscribers[i].connect(ctx, i) })
	if err != nil {
		return err
	}
	return inParallel(len(l.publishers), func(i int) error { return l.publishers[i].connect(ctx) })
}

// inParallel calls f for each number below n, a few at a time. It returns the first error.
func inParallel(n int, f func(i int) error) error {
	var workers sync.WaitGroup
	var next atomic.Int64
	failed := make(chan error, maxConcurrentConnects)
	for range min(n, maxConcurrentConnects) {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && len(failed) == 0; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					failed <- err
					return
				}
			}
		})
	}
	workers.Wait()
	select {
	case err := <-failed:
		return err
	default:
		return nil
	}
}

// open connects a client, and waits until the server has granted its subscription.
func (l *benchRun) open(ctx context.Context, name string, server int, o mqttclient.Options) (*mqttclient.Client, error) {
	o.Connect.ClientID, o.First = fmt.Sprintf("bench-%08x-%s", uint32(l.id), name), server
	granted := make(chan struct{}, 1)
	o.Subscribed = func() {
		select {
		case granted <- struct{}{}:
		default: // it is subscribed again after a reconnect
		}
	}
	c, err := mqttclient.Open(ctx, l.hub, o)
	if err != nil {
		return nil, fmt.Errorf("client %s: %w", name, err)
	}
	l.mu.Lock()
	l.clients = append(l.clients, c)
	l.mu.Unlock()
	if len(o.Subscribe.Subscriptions) == 0 {
		return c, nil
	}
	select {
	case <-granted:
		return c, nil
	case <-c.Done():
		return nil, fmt.Errorf("client %s: %w", name, c.Err())
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// close disconnects all clients.
func (l *benchRun) close() {
	l.mu.Lock()
	clients := l.clients
	l.clients = nil
	l.mu.Unlock()
	_ = inParallel(len(clients), func(i int) error {
		if err := clients[i].Close(); err != nil {
			l.fail(fmt.Errorf("a client has ended: %w", err))
		}
		return nil
	})
}

// errorCounter counts what goes wrong. Any goroutine may call its methods.
type errorCounter struct {
	mu    sync.Mutex
	count int
	first error
}

func (p *errorCounter) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count++; p.first == nil {
		p.first = err
	}
}

func (p *errorCounter) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count > 1 {
		return fmt.Errorf("%w (the first of %d problems)", p.first, p.count)
	}
	return p.first
}

// isSettled reports whether the publishers have nothing more to send, and all sent messages are
// acknowledged and delivered.
func (l *benchRun) isSettled() bool {
	expected := int64(0)
	for _, p := range l.publishers {
		p.mu.Lock()
		sent, due := p.sent, p.due
		p.mu.Unlock()
		if sent < due && !l.stopped.Load() || p.client.Unanswered() > 0 {
			return false
		}
		expected += int64(sent) * int64(p.subscribers)
	}
	return l.delivered.Load() >= expected
}

// publisher is a client that publishes.
type publisher struct {
	run         *benchRun
	index       int
	topic       []byte
	subscribers int // subscribers to the topic

	mu        sync.Mutex // guards the fields below
	client    *mqttclient.Client
	due, sent uint32
	expected  tally.Messages // what has to arrive: all messages at QoS 0, else the acknowledged ones
}

func (p *publisher) connect(ctx context.Context) error {
	o := p.run.options
	o.Ready, o.Answered = p.send, p.handleAck
	o.Message = func(*packet.Publish) bool { return true }
	if o.Connect.Version == packet.V5 {
		o.Connect.UserProperties = []packet.UserProperty{{Key: admission.RateProperty, Value: "?"}}
	}
	c, err := p.run.open(ctx, fmt.Sprint("p", p.index), p.index, o)
	if err == nil {
		p.run.noteRateLimits(c.Connack())
	}
	p.mu.Lock()
	p.client = c
	p.mu.Unlock()
	return err
}

// markDue makes one more message due.
func (p *publisher) markDue() {
	p.mu.Lock()
	p.due++
	p.mu.Unlock()
	p.send()
}

// send sends the messages that are due, as long as the client takes them.
func (p *publisher) send() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.client != nil && p.sent < p.due && !p.run.stopped.Load() {
		err := p.client.TryPublish(p.message(p.sent))
		if errors.Is(err, mqttclient.ErrBusy) {
			return
		}
		if err != nil {
			p.run.fail(err)
		} else if p.run.sent.Add(1); p.run.flags.qos == 0 {
			p.expected.Add(p.sent)
		}
		p.sent++
	}
}

func (p *publisher) message(number uint32) *packet.Publish {
	payload := make([]byte, p.run.flags.size)
	binary.BigEndian.PutUint64(payload, p.run.id)
	binary.BigEndian.PutUint32(payload[8:], uint32(p.index))
	binary.BigEndian.PutUint32(payload[12:], number)
	return &packet.Publish{Topic: p.topic, Payload: payload, QoS: packet.QoS(p.run.flags.qos)}
}

// lateness returns how long ago a message was due.
func (p *publisher) lateness(number uint32) time.Duration {
	return time.Since(p.run.start) - p.run.dueTime(int(number)*len(p.run.publishers)+p.index)
}

// handleAck counts an acknowledgement.
func (p *publisher) handleAck(m *packet.Publish, code packet.Code) {
	number := binary.BigEndian.Uint32(m.Payload[12:])
	if code.Failed() {
		p.run.fail(fmt.Errorf("publish: refused with %w", &mqttclient.Refusal{Code: code}))
		return
	}
	p.run.ackLatency.Add(p.lateness(number))
	p.run.acknowledged.Add(1)
	p.mu.Lock()
	p.expected.Add(number)
	p.mu.Unlock()
}

// subscriber is a client that receives the messages of one publisher.
type subscriber struct {
	run       *benchRun
	publisher *publisher
	seen      tally.Messages // owned by the client, until it has ended
}

func (s *subscriber) connect(ctx context.Context, i int) error {
	o := s.run.options
	o.Message = s.handleMessage
	o.Subscribe.Subscriptions = []packet.Subscription{{Filter: string(s.publisher.topic), QoS: packet.QoS(s.run.flags.qos)}}
	if s.run.plan.durable {
		o.Connect.HasSessionExpiry, o.Connect.SessionExpiry = true, durableExpirySeconds
		o.Disconnect.HasSessionExpiry = true // 0 removes the session
	}
	_, err := s.run.open(ctx, fmt.Sprint("s", i), i+1, o)
	return err
}

// handleMessage counts a message.
func (s *subscriber) handleMessage(m *packet.Publish) bool {
	if len(m.Payload) < headerBytes || binary.BigEndian.Uint64(m.Payload) != s.run.id {
		return true // somebody else publishes here
	}
	number := binary.BigEndian.Uint32(m.Payload[12:])
	if !s.seen.Add(number) {
		s.run.duplicates.Add(1)
		return true
	}
	s.run.delivered.Add(1)
	s.run.deliveryLatency.Add(s.publisher.lateness(number))
	return true
}
