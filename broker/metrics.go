package broker

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/sys"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lossTexts tell operators why a copy was lost. The other reasons are not losses, or follow from
// the access rules.
var lossTexts = [delivery.NumReasons]string{
	delivery.OutputFull:  event.LostSlow,
	delivery.QueueFull:   event.LostNew,
	delivery.TooLarge:    event.LostTooLarge,
	delivery.Closed:      event.LostClosed,
	delivery.Expired:     event.LostExpired,
	delivery.NoMemory:    event.LostMemory,
	delivery.Oldest:      event.LostOldest,
	delivery.Refused:     event.LostRefused,
	delivery.Unconfirmed: "the client's user had lost its access, or the node had no contact with the majority to confirm it",
}

// remedies say what an operator can do about the losses that a limit causes.
var remedies = [delivery.NumReasons]string{
	delivery.OutputFull: "make the client faster, or use QoS 1 and a persistent session",
	delivery.QueueFull:  queueRemedy,
	delivery.Oldest:     queueRemedy,
	delivery.NoMemory:   "raise memory-limit",
}

const queueRemedy = "make the client faster, give it a persistent session, or raise max-queued-messages and max-queued-bytes in the section limits"

// reportLoss logs and records that a copy did not reach a client.
func (b *Broker) reportLoss(client string, m *shoalpb.Message, reason delivery.Reason) {
	if remedy := remedies[reason]; remedy != "" && b.lossLogGate.allow(b.metrics.clock(), lossLogInterval) {
		b.log.Warn("a subscriber loses messages: "+lossTexts[reason], "client", client, "reason", delivery.ReasonNames[reason], "remedy", remedy)
	}
	b.recordLoss(client, m, reason)
}

// dropCounts count copies by the reason for which they were dropped.
type dropCounts [delivery.NumReasons]atomic.Uint64

func (d *dropCounts) add(drops *delivery.Drops) {
	for reason, n := range drops {
		if n > 0 {
			d[reason].Add(uint64(n))
		}
	}
}

// publishRefusal is the reason why a PUBLISH was refused, or its message not retained.
type publishRefusal int

const (
	// refusedNotAuthorized: Permissions.Publish forbids it.
	refusedNotAuthorized publishRefusal = iota
	// refusedEnded: the connection ended while the packet waited for earlier ones.
	refusedEnded
	// refusedRetainFull: subscribers got the message, but it was not retained because the
	// limit for retained messages is reached. MQTT 5 clients get 0x97.
	refusedRetainFull
	// refusedNoSpace: there was no disk space to store the message. MQTT 5 clients get 0x97.
	refusedNoSpace
	// refusedTooLarge: the payload is larger than the client's limit. MQTT 5 clients get 0x97.
	refusedTooLarge
	// refusedTenantLimit: see isTenantLimit.
	refusedTenantLimit
	numPublishRefusals
)

var refusalNames = [numPublishRefusals]string{"not_authorized", "connection_ended", "retain_full", "no_space", "too_large", "tenant_limit"}

// metrics are plain counters. A collector converts them to Prometheus metrics.
type metrics struct {
	connections       atomic.Int64
	served            atomic.Int64      // clients that have CONNACK, and whose connection has not ended
	accepted          atomic.Uint64     // connections since the start
	connects          atomic.Uint64     // accepted CONNECTs
	refused           atomic.Uint64     // refused CONNECTs
	packets           [16]atomic.Uint64 // received, by type
	packetsSent       [16]atomic.Uint64 // without PUBLISH: see sentByType
	received          [3]sizeHistogram  // payloads of messages, by QoS
	delivered         [3]atomic.Uint64
	publishRefused    [numPublishRefusals]atomic.Uint64
	matched           atomic.Uint64
	redelivered       atomic.Uint64
	queued            atomic.Int64
	dropped           dropCounts
	droppedInShards   dropCounts    // not in dropped, because shards count them too
	slowed            atomic.Uint64 // pauses of publishers for starved subscribers
	slowedNow         atomic.Int64
	keepAliveTimeouts atomic.Uint64
	identitiesExpired atomic.Uint64
	halfOpenClosed    atomic.Uint64
	moved             [numMoveReasons]atomic.Uint64
	willsDenied       atomic.Uint64
	refusedSilently   [numTemporaryRefusals]atomic.Uint64
	listeners         countsByListener
	started           time.Time            // see clock
	ackDelays         [2]durationHistogram // by QoS, 1 and 2
	deliveries        [2]durationHistogram // by QoS, 1 and 2
	endToEnd          [2]durationHistogram // by QoS, 1 and 2
}

// sentByType returns a copy of packetsSent with the PUBLISH packets. Only delivered counts those, because a second
// atomic counter would slow every delivery.
func (m *metrics) sentByType() []atomic.Uint64 {
	sent := make([]atomic.Uint64, len(m.packetsSent))
	for t := range sent {
		sent[t].Store(m.packetsSent[t].Load())
	}
	for qos := range m.delivered {
		sent[packet.TypePublish].Add(m.delivered[qos].Load())
	}
	return sent
}

// observeDelivery measures how long a message of QoS 1 or 2 that was just sent had waited.
func (m *metrics) observeDelivery(sent *shoalpb.Message, qos uint8, waited time.Duration) {
	m.deliveries[qos-1].Observe(waited)
	if at := sent.PublishedUs; at != 0 {
		m.endToEnd[qos-1].Observe(max(time.Since(time.UnixMicro(int64(at))), 0))
	}
}

// acksAbove returns how many PUBACKs and PUBRECs have taken longer than d.
func (m *metrics) acksAbove(d time.Duration) uint64 {
	return m.ackDelays[0].Above(d) + m.ackDelays[1].Above(d)
}

// description describes one metric and how to read it.
type description struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(*Broker, func(value float64, labels ...string))
}

func describe(name, help string, kind prometheus.ValueType, labels []string, read func(*Broker, func(float64, ...string))) description {
	return description{prometheus.NewDesc("shoal_"+name, help, labels, nil), kind, read}
}

func single(name, help string, kind prometheus.ValueType, value func(*Broker) float64) description {
	return describe(name, help, kind, nil, func(b *Broker, emit func(float64, ...string)) { emit(value(b)) })
}

func total(name, help string, counter func(*Broker) *atomic.Uint64) description {
	return single(name, help, prometheus.CounterValue, func(b *Broker) float64 { return float64(counter(b).Load()) })
}

func gauge(name, help string, value func(*Broker) *atomic.Int64) description {
	return single(name, help, prometheus.GaugeValue, func(b *Broker) float64 { return float64(value(b).Load()) })
}

// vector emits one value for each counter of a slice that has a name.
func vector(name, help, label string, names []string, counters func(*Broker) []atomic.Uint64) description {
	return describe(name, help, prometheus.CounterValue, []string{label}, func(b *Broker, emit func(float64, ...string)) {
		cs := counters(b)
		for i := range cs {
			if names[i] != "" {
				emit(float64(cs[i].Load()), names[i])
			}
		}
	})
}

// byListener emits a value for each listener.
func byListener(name, help string, kind prometheus.ValueType, value func(*listenerCounts) float64) description {
	return describe(name, help, kind, []string{"listener"}, func(b *Broker, emit func(float64, ...string)) {
		b.metrics.listeners.each(func(name string, d *listenerCounts) { emit(value(d), name) })
	})
}

func typeNames() []string {
	names := make([]string, 16)
	for t := packet.TypeConnect; t <= packet.TypeAuth; t++ {
		names[t] = strings.ToLower(t.String())
	}
	return names
}

func qosNames() []string {
	return []string{strconv.Itoa(0), strconv.Itoa(1), strconv.Itoa(2)}
}

var descriptions = []description{
	gauge("connections", "Open connections.", func(b *Broker) *atomic.Int64 { return &b.metrics.connections }),
	single("connections_limit", "Most clients that the limit of open files allows; 0 for no limit.", prometheus.GaugeValue, func(b *Broker) float64 { return float64(b.admission.FileBudget().Clients) }),
	total("connections_accepted_total", "Connections that clients have opened.", func(b *Broker) *atomic.Uint64 { return &b.metrics.accepted }),
	gauge("subscriptions_transient", "Subscriptions of clean sessions.", func(b *Broker) *atomic.Int64 { return &b.subs.Count }),
	gauge("messages_queued", "QoS 1 and 2 messages that wait for the window of a client with a clean session.", func(b *Broker) *atomic.Int64 { return &b.metrics.queued }),
	total("connects_accepted_total", "CONNECT packets answered with success.", func(b *Broker) *atomic.Uint64 { return &b.metrics.connects }),
	total("wills_denied_total", "Clients accepted without their Will, because of denied-will: drop or the HTTP back end.", func(b *Broker) *atomic.Uint64 { return &b.metrics.willsDenied }),
	total("connects_refused_total", "CONNECT packets refused.", func(b *Broker) *atomic.Uint64 { return &b.metrics.refused }),
	vector("connects_refused_silently_total", "CONNECT packets refused without CONNACK, because of temporary-refusal: close.", "reason", temporaryRefusalNames[:], func(b *Broker) []atomic.Uint64 { return b.metrics.refusedSilently[:] }),
	total("received_bytes_total", "Bytes read from clients.", func(b *Broker) *atomic.Uint64 { return &b.hub.Received }),
	total("sent_bytes_total", "Bytes written to clients.", func(b *Broker) *atomic.Uint64 { return &b.hub.Sent }),
	total("messages_matched_total", "Copies of messages for subscribers on this node; each is delivered, queued or dropped.", func(b *Broker) *atomic.Uint64 { return &b.metrics.matched }),
	total("messages_redelivered_total", "Messages sent again on a new connection (DUP).", func(b *Broker) *atomic.Uint64 { return &b.metrics.redelivered }),
	total("publishers_slowed_total", "Pauses of publishers by flow control: the cluster delivered too slowly to a subscriber, or there was no room for a message.", func(b *Broker) *atomic.Uint64 { return &b.metrics.slowed }),
	single("publishers_slowed", "Publishers that flow control pauses now, or whose messages wait for room.", prometheus.GaugeValue,
		func(b *Broker) float64 { return float64(b.metrics.slowedNow.Load()) + float64(b.waiting.count()) }),
	total("keep_alive_timeouts_total", "Connections closed because no packet arrived within 1.5 times their Keep Alive.", func(b *Broker) *atomic.Uint64 { return &b.metrics.keepAliveTimeouts }),
	total("identities_expired_total", "Connections closed because the client's credentials expired.", func(b *Broker) *atomic.Uint64 { return &b.metrics.identitiesExpired }),
	vector("clients_let_go_total", "Clients that were disconnected so that they use other nodes.", "reason", moveReasonNames[:], func(b *Broker) []atomic.Uint64 { return b.metrics.moved[:] }),
	total("half_open_closed_total", "Connections closed before CONNACK because there were too many of them, they held too much memory, or file descriptors ran out.", func(b *Broker) *atomic.Uint64 { return &b.metrics.halfOpenClosed }),
	single("connections_half_open", "Connections that have not sent CONNECT, or have not finished AUTH.", prometheus.GaugeValue, func(b *Broker) float64 { return float64(b.halfOpen.Count()) }),
	single("connect_rate", "Current limit of new connections per second; 0 for no limit.", prometheus.GaugeValue, func(b *Broker) float64 { return b.admission.Pace.Rate() }),
	single("memory_limit_bytes", "Memory that the process may use, 0 for no limit.", prometheus.GaugeValue, func(b *Broker) float64 { return float64(b.memory.Limit()) }),
	single("memory_used_bytes", "Memory in use: the live heap at the last garbage collection, plus memory outside the heap.", prometheus.GaugeValue, func(b *Broker) float64 { return float64(b.memory.Last()) }),
	single("memory_level", "0 enough memory, 1 CONNECT is refused, 2 publishers are paused, 3 QoS 0 is dropped, 4 the slowest clients are closed.", prometheus.GaugeValue, func(b *Broker) float64 { return float64(b.memory.Level()) }),
	describe("memory_held_bytes", "Memory by holder: connections (several kinds), replicas of shards and the directory, caches, recent events and goroutine stacks.", prometheus.GaugeValue, []string{"kind"}, func(b *Broker, emit func(float64, ...string)) {
		for kind := range b.ledger {
			emit(float64(b.ledger[kind].Load()), memory.Names[kind])
		}
		emit(float64(b.subs.CacheBytes()), "match_cache")
		emit(float64(memory.Stacks()), "stacks")
		emit(float64(b.config.Events.Bytes()), "events")
		if observer := b.config.Clients; observer != nil {
			emit(float64(observer.Bytes()), "devices")
		}
		if b.attached.Load() {
			b.cluster.Memory(func(kind string, bytes int) { emit(float64(bytes), kind) })
		}
	}),
	total("memory_publishers_paused_total", "Pauses of clients that published while memory was short.", func(b *Broker) *atomic.Uint64 { return &b.memory.Pauses }),
	total("memory_clients_closed_total", "Clients closed because memory was short and they held most.", func(b *Broker) *atomic.Uint64 { return &b.memory.Closed }),
	vector("authentications_total", "Authentications by result. With the result unavailable the authenticator failed, and the client was refused.", "result", admission.LoginNames[:], func(b *Broker) []atomic.Uint64 { return b.admission.Logins() }),
	vector("limits_hit_total", "Times that a client hit a limit: a rate was exceeded, or a packet, subscription or connection was refused or ended.", "limit", admission.LimitNames(), func(b *Broker) []atomic.Uint64 { return b.admission.Hits() }),
	byListener("listener_connections", "Open connections, by listener.", prometheus.GaugeValue, func(d *listenerCounts) float64 { return float64(d.connections.Load()) }),
	byListener("listener_connects_accepted_total", "CONNECT packets answered with success, by listener.", prometheus.CounterValue, func(d *listenerCounts) float64 { return float64(d.connects.Load()) }),
	byListener("listener_connects_refused_total", "CONNECT packets refused, by listener.", prometheus.CounterValue, func(d *listenerCounts) float64 { return float64(d.refused.Load()) }),
	describe("listener_handshakes_failed_total", "Connections that failed before MQTT began: PROXY header, TLS, WebSocket.", prometheus.CounterValue, []string{"listener", "reason"}, func(b *Broker, emit func(float64, ...string)) {
		b.metrics.listeners.each(func(name string, d *listenerCounts) {
			for i := range d.failed {
				emit(float64(d.failed[i].Load()), name, access.HandshakeFailures[i])
			}
		})
	}),
	vector("packets_received_total", "Control Packets received.", "type", typeNames(), func(b *Broker) []atomic.Uint64 { return b.metrics.packets[:] }),
	vector("packets_sent_total", "Control Packets put into a connection's output.", "type", typeNames(), func(b *Broker) []atomic.Uint64 { return b.metrics.sentByType() }),
	describe("messages_received_total", "Messages published by clients.", prometheus.CounterValue, []string{"qos"}, func(b *Broker, emit func(float64, ...string)) {
		for qos, name := range qosNames() {
			emit(float64(b.metrics.received[qos].Count()), name)
		}
	}),
	vector("publishes_refused_total", "PUBLISH packets that were refused, or whose message could not be retained.", "reason", refusalNames[:], func(b *Broker) []atomic.Uint64 { return b.metrics.publishRefused[:] }),
	vector("messages_delivered_total", "Messages put into a client's output.", "qos", qosNames(), func(b *Broker) []atomic.Uint64 { return b.metrics.delivered[:] }),
	describe("messages_dropped_total", "Copies of messages that did not reach their client.", prometheus.CounterValue, []string{"reason"}, func(b *Broker, emit func(float64, ...string)) {
		for reason, name := range delivery.ReasonNames {
			emit(float64(b.metrics.dropped[reason].Load()+b.metrics.droppedInShards[reason].Load()), name)
		}
	}),
}

// sysFigures returns the metrics that the topics below $SYS show. Messages that another member gets
// instead, or that the access rules forbid, do not count as dropped.
func (b *Broker) sysFigures() sys.Figures {
	sum := func(counters []atomic.Uint64) (n float64) {
		for i := range counters {
			n += float64(counters[i].Load())
		}
		return n
	}
	withheld := b.metrics.dropped[delivery.PassedOn].Load() + b.metrics.dropped[delivery.NotAuthorized].Load()
	f := sys.Figures{
		sys.Connected:        float64(b.metrics.clients()),
		sys.Subscriptions:    float64(b.subs.Count.Load()),
		sys.Shared:           float64(b.subs.Shared.Load()),
		sys.OutputBytes:      float64(b.ledger[memory.Output].Load()),
		sys.Sockets:          float64(b.metrics.accepted.Load()),
		sys.Connects:         float64(b.metrics.connects.Load()),
		sys.BytesReceived:    float64(b.hub.Received.Load()),
		sys.BytesSent:        float64(b.hub.Sent.Load()),
		sys.PacketsReceived:  sum(b.metrics.packets[:]),
		sys.PacketsSent:      sum(b.metrics.sentByType()),
		sys.MessagesReceived: float64(b.metrics.received[0].Count() + b.metrics.received[1].Count() + b.metrics.received[2].Count()),
		sys.MessagesSent:     sum(b.metrics.delivered[:]),
		sys.MessagesDropped:  max(sum(b.metrics.dropped[:])-float64(withheld), 0),
	}
	if b.memory.Limit() > 0 { // else memory is not measured
		f[sys.Memory] = float64(b.memory.Last())
	}
	return f
}

// clients returns how many clients are connected.
func (m *metrics) clients() int { return int(m.served.Load()) }

// The histograms of messages.
var (
	descAckDelays = prometheus.NewDesc("shoal_publish_ack_seconds",
		"Time from PUBLISH to its PUBACK or PUBREC. It includes the commit by a quorum, and the wait for earlier messages.", []string{"qos"}, nil)
	descDeliveries = prometheus.NewDesc("shoal_delivery_seconds",
		"Time from storing a message for a subscriber, or from its arrival at the node of a clean session, until it was put into the output. Excludes QoS 0, retained and repeated messages, and those from before the subscriber connected.", []string{"qos"}, nil)
	descEndToEnd = prometheus.NewDesc("shoal_end_to_end_seconds",
		"Time from PUBLISH at any node until the message was put into a subscriber's output on this node, by the wall clocks of both. Excludes the same messages as shoal_delivery_seconds, and all but the first of those that a client sends at once.", []string{"qos"}, nil)
	descMessageSizes = prometheus.NewDesc("shoal_message_size_bytes", "Payload sizes of the messages published by clients.", []string{"qos"}, nil)
)

// clock returns the time since the broker was made. It costs half of time.Now.
func (m *metrics) clock() time.Duration { return time.Since(m.started) }

// collector shows the metrics of a Broker and of its parts to Prometheus.
type collector struct{ broker *Broker }

// Describe is part of prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		ch <- d.desc
	}
	ch <- descAckDelays
	ch <- descDeliveries
	ch <- descEndToEnd
	ch <- descMessageSizes
}

// Collect is part of prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	b := c.broker
	for _, d := range descriptions {
		d.read(b, func(value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d.desc, d.kind, value, labels...)
		})
	}
	b.collectLatencies(ch)
	for qos, name := range qosNames() {
		ch <- b.metrics.received[qos].Collect(descMessageSizes, name)
	}
}

// listenerCounts are the metrics of a listener, or of all listeners with the same name. They
// are atomic.
type listenerCounts struct {
	connections atomic.Int64
	connects    atomic.Uint64 // accepted CONNECTs
	refused     atomic.Uint64 // refused CONNECTs
	failed      [len(access.HandshakeFailures)]atomic.Uint64
	lastLogged  atomic.Int64 // second of the last log line about an unknown client
}

// handshakeFailed counts a failure by its reason.
func (l *listenerCounts) handshakeFailed(reason string) {
	i := max(slices.Index(access.HandshakeFailures[:], reason), 0)
	l.failed[i].Add(1)
}

// countsByListener maps the name of a listener to its counts. mu guards it.
type countsByListener struct {
	mu     sync.Mutex
	byName map[string]*listenerCounts
}

func (l *countsByListener) of(name string) *listenerCounts {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName == nil {
		l.byName = make(map[string]*listenerCounts)
	}
	if l.byName[name] == nil {
		l.byName[name] = &listenerCounts{}
	}
	return l.byName[name]
}

// each calls f for every listener, in no particular order.
func (l *countsByListener) each(f func(name string, counts *listenerCounts)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, counts := range l.byName {
		f(name, counts)
	}
}
