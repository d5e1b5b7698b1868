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
	"github.com/shoalmq/shoal/broker/histogram"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/sys"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// drop is the reason why a copy of a message did not reach its client. Every copy that
// matched is delivered, queued, expired, or dropped for one of these reasons.
type drop int

// notDropped means that the copy was not dropped.
const notDropped drop = -1

const (
	// dropOutputFull: QoS 0, and the connection's output was full.
	dropOutputFull drop = iota
	// dropQueueFull: QoS 1 or 2, and the queue of the transient session was full. Its policy
	// keeps the older messages.
	dropQueueFull
	// dropTooLarge: larger than the client's Maximum Packet Size
	// ([MQTT-3.1.2-25]).
	dropTooLarge
	// dropClosed: the connection of the transient session ended.
	dropClosed
	// dropExpired: the Message Expiry Interval had passed.
	dropExpired
	// dropMemory: QoS 0, the server is short of memory and the connection's
	// output was not empty.
	dropMemory
	// dropOldest: QoS 1 or 2, removed from a full queue to make room for a newer message.
	dropOldest
	// dropNoMember: QoS 0, and the Shared Subscription had no members here any more.
	dropNoMember
	// dropPassedOn: another member of the Shared Subscription gets the message, because the
	// connection ended before it was sent or the client may not receive it.
	dropPassedOn
	// dropNotAuthorized: the client may not receive it (Permissions.Receive).
	dropNotAuthorized
	drops
)

var dropNames = [drops]string{"output_full", "queue_full", "packet_too_large", "connection_closed", "expired", "memory", "dropped_oldest", "no_member", "passed_on", "not_authorized"}

// losses say for operators why a copy was lost. The reasons that are missing are no losses, or
// follow from the access rules.
var losses = [drops]string{
	dropOutputFull: "the client did not read fast enough",
	dropQueueFull:  "the queue was full, so the new message was dropped",
	dropTooLarge:   "it was too large for the client",
	dropClosed:     "the connection ended before the client had it",
	dropExpired:    "its Message Expiry Interval had passed",
	dropMemory:     "the node was short of memory, and the client did not read fast enough",
	dropOldest:     "the queue was full, so the oldest message was dropped",
}

// remedies say what an operator can do about the losses that a limit causes.
var remedies = [drops]string{
	dropOutputFull: "make the client faster, or use QoS 1 and a persistent session",
	dropQueueFull:  queueRemedy,
	dropOldest:     queueRemedy,
	dropMemory:     "raise memory-limit",
}

const queueRemedy = "make the client faster, give it a persistent session, or raise max-queued-messages and max-queued-bytes in the section limits"

// lose counts a copy that did not reach a client, and records the loss.
func (n *node) lose(client string, m *shoalpb.Message, why drop) {
	n.metrics.dropped[why].Add(1)
	if remedy := remedies[why]; remedy != "" && n.lossLogged.allow(n.metrics.clock(), lossLogEvery) {
		n.log.Warn("a subscriber loses messages: "+losses[why], "client", client, "reason", dropNames[why], "remedy", remedy)
	}
	n.noteLoss(client, m, why)
}

// noteLoss records a loss for those who trace or explain it.
func (n *node) noteLoss(client string, m *shoalpb.Message, why drop) {
	if m == nil || losses[why] == "" {
		return
	}
	kind := event.Drop
	if why == dropExpired {
		kind = event.Expire
	}
	n.config.Events.Note(event.Event{Kind: kind, Client: client, Publisher: m.Publisher, Topic: m.Topic, QoS: uint8(m.Qos), Reason: losses[why]})
}

// refusal is the reason why a PUBLISH was refused, or its message not retained.
type refusal int

const (
	// refusedNotAuthorized: Permissions.Publish forbids it.
	refusedNotAuthorized refusal = iota
	// refusedEnded: the connection ended while the packet waited for earlier ones.
	refusedEnded
	// refusedRetainFull: subscribers got the message, but it was not retained because the
	// limit for retained messages is reached. MQTT 5 clients get 0x97.
	refusedRetainFull
	// refusedNoSpace: there was no disk space to store the message. MQTT 5 clients get 0x97.
	refusedNoSpace
	// refusedTooLarge: the payload is larger than the client's limit. MQTT 5 clients get 0x97.
	refusedTooLarge
	refusals
)

var refusalNames = [refusals]string{"not_authorized", "connection_ended", "retain_full", "no_space", "too_large"}

// metrics are plain counters. Collect converts them to Prometheus metrics.
type metrics struct {
	connections    atomic.Int64
	served         atomic.Int64      // clients that have CONNACK, and whose connection has not ended
	accepted       atomic.Uint64     // connections since the start
	connects       atomic.Uint64     // accepted CONNECTs
	refused        atomic.Uint64     // refused CONNECTs
	packets        [16]atomic.Uint64 // received, by type
	packetsSent    [16]atomic.Uint64
	received       [3]histogram.Sizes // payloads of messages, by QoS
	delivered      [3]atomic.Uint64
	publishRefused [refusals]atomic.Uint64
	matched        atomic.Uint64
	redelivered    atomic.Uint64
	queued         atomic.Int64
	dropped        [drops]atomic.Uint64
	slowed         atomic.Uint64 // pauses of publishers for starved subscribers
	slowedNow      atomic.Int64
	keepAliveEnded atomic.Uint64
	proofEnded     atomic.Uint64
	halfOpenClosed atomic.Uint64
	letGo          [departures]atomic.Uint64
	broker         *Broker
	listeners      countsByListener
	started        time.Time              // see clock
	ackDelays      [2]histogram.Durations // by QoS, 1 and 2
	deliveries     [2]histogram.Durations // by QoS, 1 and 2
	wholeWays      [2]histogram.Durations // by QoS, 1 and 2
}

// acksAbove returns how many PUBACKs and PUBRECs have taken longer than d.
func (m *metrics) acksAbove(d time.Duration) uint64 {
	return m.ackDelays[0].Above(d) + m.ackDelays[1].Above(d)
}

// description describes one metric and how to read it.
type description struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(*metrics, func(value float64, labels ...string))
}

func describe(name, help string, kind prometheus.ValueType, labels []string, read func(*metrics, func(float64, ...string))) description {
	return description{prometheus.NewDesc("shoal_"+name, help, labels, nil), kind, read}
}

func single(name, help string, kind prometheus.ValueType, value func(*metrics) float64) description {
	return describe(name, help, kind, nil, func(m *metrics, emit func(float64, ...string)) { emit(value(m)) })
}

func total(name, help string, counter func(*metrics) *atomic.Uint64) description {
	return single(name, help, prometheus.CounterValue, func(m *metrics) float64 { return float64(counter(m).Load()) })
}

func gauge(name, help string, value func(*metrics) *atomic.Int64) description {
	return single(name, help, prometheus.GaugeValue, func(m *metrics) float64 { return float64(value(m).Load()) })
}

// vector emits one value for each counter of a slice that has a name.
func vector(name, help, label string, names []string, counters func(*metrics) []atomic.Uint64) description {
	return describe(name, help, prometheus.CounterValue, []string{label}, func(m *metrics, emit func(float64, ...string)) {
		cs := counters(m)
		for i := range cs {
			if names[i] != "" {
				emit(float64(cs[i].Load()), names[i])
			}
		}
	})
}

// byListener emits a value for each listener.
func byListener(name, help string, kind prometheus.ValueType, value func(*listenerCounts) float64) description {
	return describe(name, help, kind, []string{"listener"}, func(m *metrics, emit func(float64, ...string)) {
		m.listeners.each(func(name string, d *listenerCounts) { emit(value(d), name) })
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
	gauge("connections", "Connections that are open.", func(m *metrics) *atomic.Int64 { return &m.connections }),
	single("connections_limit", "Clients that the limit of open files has room for, 0 for no limit.", prometheus.GaugeValue, func(m *metrics) float64 { return float64(m.broker.admission.FileBudget().Clients) }),
	total("connections_accepted_total", "Connections that clients have opened.", func(m *metrics) *atomic.Uint64 { return &m.accepted }),
	gauge("subscriptions_transient", "Subscriptions of transient sessions.", func(m *metrics) *atomic.Int64 { return &m.broker.subs.Count }),
	gauge("messages_queued", "QoS 1 and 2 messages that wait for the window of a transient client.", func(m *metrics) *atomic.Int64 { return &m.queued }),
	total("connects_accepted_total", "CONNECT packets answered with success.", func(m *metrics) *atomic.Uint64 { return &m.connects }),
	total("connects_refused_total", "CONNECT packets refused.", func(m *metrics) *atomic.Uint64 { return &m.refused }),
	total("received_bytes_total", "Bytes read from clients.", func(m *metrics) *atomic.Uint64 { return &m.broker.hub.Received }),
	total("sent_bytes_total", "Bytes written to clients.", func(m *metrics) *atomic.Uint64 { return &m.broker.hub.Sent }),
	total("messages_matched_total", "Copies of messages for subscribers here; each is delivered, queued or dropped.", func(m *metrics) *atomic.Uint64 { return &m.matched }),
	total("messages_redelivered_total", "Messages sent again on a new connection (DUP).", func(m *metrics) *atomic.Uint64 { return &m.redelivered }),
	total("publishers_slowed_total", "Pauses of clients that published to a subscriber whose backlog grew although it could take more, or whose full queue blocks.", func(m *metrics) *atomic.Uint64 { return &m.slowed }),
	gauge("publishers_slowed", "Clients that are in such a pause.", func(m *metrics) *atomic.Int64 { return &m.slowedNow }),
	total("keep_alive_timeouts_total", "Connections closed for want of packets.", func(m *metrics) *atomic.Uint64 { return &m.keepAliveEnded }),
	total("identities_expired_total", "Connections closed because what proved who the client is had expired.", func(m *metrics) *atomic.Uint64 { return &m.proofEnded }),
	vector("clients_let_go_total", "Clients that were disconnected so that they use other nodes.", "reason", departureNames[:], func(m *metrics) []atomic.Uint64 { return m.letGo[:] }),
	total("half_open_closed_total", "Connections closed because too many had sent no CONNECT, or were not through with AUTH, or because those without CONNACK held too much memory, or others waited for their file descriptors.", func(m *metrics) *atomic.Uint64 { return &m.halfOpenClosed }),
	single("connections_half_open", "Connections that have not sent CONNECT, or are not through with AUTH.", prometheus.GaugeValue, func(m *metrics) float64 { return float64(m.broker.halfOpen.Count()) }),
	single("connect_rate", "Connections that are accepted per second at most, now; 0 for no bound.", prometheus.GaugeValue, func(m *metrics) float64 { return m.broker.admission.Pace.Rate() }),
	single("memory_limit_bytes", "Memory that the process may use, 0 for no limit.", prometheus.GaugeValue, func(m *metrics) float64 { return float64(m.broker.memory.Limit()) }),
	single("memory_used_bytes", "Memory in use when last looked at: alive at the last garbage collection, and all that is not heap.", prometheus.GaugeValue, func(m *metrics) float64 { return float64(m.broker.memory.Last()) }),
	single("memory_level", "0 enough memory, 1 CONNECT is refused, 2 publishers are paused, 3 QoS 0 is dropped, 4 the slowest clients are closed.", prometheus.GaugeValue, func(m *metrics) float64 { return float64(m.broker.memory.Level()) }),
	describe("memory_held_bytes", "What holds memory: connections, by kind; what this node has of shards and the directory; caches; recent events; stacks of goroutines.", prometheus.GaugeValue, []string{"kind"}, func(m *metrics, emit func(float64, ...string)) {
		for kind := range m.broker.ledger {
			emit(float64(m.broker.ledger[kind].Load()), memory.Names[kind])
		}
		emit(float64(m.broker.subs.CacheBytes()), "match_cache")
		emit(float64(memory.Stacks()), "stacks")
		emit(float64(m.broker.config.Events.Bytes()), "events")
		if m.broker.attached.Load() {
			m.broker.cluster.Memory(func(kind string, bytes int) { emit(float64(bytes), kind) })
		}
	}),
	total("memory_publishers_paused_total", "Pauses of clients that published while memory was short.", func(m *metrics) *atomic.Uint64 { return &m.broker.memory.Pauses }),
	total("memory_clients_closed_total", "Clients closed because memory was short and they held most.", func(m *metrics) *atomic.Uint64 { return &m.broker.memory.Closed }),
	vector("authentications_total", "Clients that an authenticator was asked about; unavailable are those it could not find out about, which are refused.", "result", admission.LoginNames[:], func(m *metrics) []atomic.Uint64 { return m.broker.admission.Logins() }),
	vector("limits_hit_total", "Limits that clients came up against; each time a rate was exceeded, and each packet, subscription or connection that was refused or ended.", "limit", admission.LimitNames(), func(m *metrics) []atomic.Uint64 { return m.broker.admission.Hits() }),
	byListener("listener_connections", "Connections that are open, by listener.", prometheus.GaugeValue, func(d *listenerCounts) float64 { return float64(d.connections.Load()) }),
	byListener("listener_connects_accepted_total", "CONNECT packets answered with success, by listener.", prometheus.CounterValue, func(d *listenerCounts) float64 { return float64(d.connects.Load()) }),
	byListener("listener_connects_refused_total", "CONNECT packets refused, by listener.", prometheus.CounterValue, func(d *listenerCounts) float64 { return float64(d.refused.Load()) }),
	describe("listener_handshakes_failed_total", "Connections that failed before MQTT began: PROXY header, TLS, WebSocket.", prometheus.CounterValue, []string{"listener", "reason"}, func(m *metrics, emit func(float64, ...string)) {
		m.listeners.each(func(name string, d *listenerCounts) {
			for i := range d.failed {
				emit(float64(d.failed[i].Load()), name, access.HandshakeFailures[i])
			}
		})
	}),
	vector("packets_received_total", "Control Packets received.", "type", typeNames(), func(m *metrics) []atomic.Uint64 { return m.packets[:] }),
	vector("packets_sent_total", "Control Packets put into a connection's output.", "type", typeNames(), func(m *metrics) []atomic.Uint64 { return m.packetsSent[:] }),
	describe("messages_received_total", "Messages published by clients.", prometheus.CounterValue, []string{"qos"}, func(m *metrics, emit func(float64, ...string)) {
		for qos, name := range qosNames() {
			emit(float64(m.received[qos].Count()), name)
		}
	}),
	vector("publishes_refused_total", "PUBLISH packets that became no message, or no retained one.", "reason", refusalNames[:], func(m *metrics) []atomic.Uint64 { return m.publishRefused[:] }),
	vector("messages_delivered_total", "Messages put into a client's output.", "qos", qosNames(), func(m *metrics) []atomic.Uint64 { return m.delivered[:] }),
	vector("messages_dropped_total", "Copies of messages that did not reach their client.", "reason", dropNames[:], func(m *metrics) []atomic.Uint64 { return m.dropped[:] }),
}

// figures returns the metrics that the topics below $SYS show. Messages that another client gets
// instead, or that the rules withhold, are not lost.
func (m *metrics) figures() sys.Figures {
	sum := func(counters []atomic.Uint64) (n float64) {
		for i := range counters {
			n += float64(counters[i].Load())
		}
		return n
	}
	withheld := m.dropped[dropPassedOn].Load() + m.dropped[dropNotAuthorized].Load()
	f := sys.Figures{
		sys.Connected:        float64(m.clients()),
		sys.Subscriptions:    float64(m.broker.subs.Count.Load()),
		sys.Shared:           float64(m.broker.subs.Shared.Load()),
		sys.OutputBytes:      float64(m.broker.ledger[memory.Output].Load()),
		sys.Sockets:          float64(m.accepted.Load()),
		sys.Connects:         float64(m.connects.Load()),
		sys.BytesReceived:    float64(m.broker.hub.Received.Load()),
		sys.BytesSent:        float64(m.broker.hub.Sent.Load()),
		sys.PacketsReceived:  sum(m.packets[:]),
		sys.PacketsSent:      sum(m.packetsSent[:]),
		sys.MessagesReceived: float64(m.received[0].Count() + m.received[1].Count() + m.received[2].Count()),
		sys.MessagesSent:     sum(m.delivered[:]),
		sys.MessagesDropped:  max(sum(m.dropped[:])-float64(withheld), 0),
	}
	if m.broker.memory.Limit() > 0 { // else memory is not measured
		f[sys.Memory] = float64(m.broker.memory.Last())
	}
	return f
}

// clients returns how many clients are connected.
func (m *metrics) clients() int { return int(m.served.Load()) }

// The histograms of messages.
var (
	descAckDelays = prometheus.NewDesc("shoal_publish_ack_seconds",
		"From PUBLISH to its PUBACK or PUBREC: commit by a quorum, and those of earlier messages.", []string{"qos"}, nil)
	descDeliveries = prometheus.NewDesc("shoal_delivery_seconds",
		"From when a message was stored for a subscriber, or came to the node of a transient one, until it was put into the output. Left out are QoS 0, retained and repeated messages, and those that came before the subscriber connected.", []string{"qos"}, nil)
	descWholeWays = prometheus.NewDesc("shoal_end_to_end_seconds",
		"From PUBLISH at any node until the message was put into a subscriber's output here, by the wall clocks of both. It leaves out what shoal_delivery_seconds does, and all but the first of the messages that a client sends at once.", []string{"qos"}, nil)
	descMessageSizes = prometheus.NewDesc("shoal_message_size_bytes", "Payloads of the messages published by clients.", []string{"qos"}, nil)
)

// clock returns the time since the broker was made. It costs half of time.Now.
func (m *metrics) clock() time.Duration { return time.Since(m.started) }

// Describe is part of prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		ch <- d.desc
	}
	ch <- descAckDelays
	ch <- descDeliveries
	ch <- descWholeWays
	ch <- descMessageSizes
}

// Collect is part of prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, d := range descriptions {
		d.read(m, func(value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d.desc, d.kind, value, labels...)
		})
	}
	for i, qos := range []string{"1", "2"} {
		ch <- m.ackDelays[i].Collect(descAckDelays, qos)
		ch <- m.deliveries[i].Collect(descDeliveries, qos)
		ch <- m.wholeWays[i].Collect(descWholeWays, qos)
	}
	for qos, name := range qosNames() {
		ch <- m.received[qos].Collect(descMessageSizes, name)
	}
}

// listenerCounts are the metrics of a listener, or of all listeners with the same name. They
// are atomic.
type listenerCounts struct {
	connections atomic.Int64
	connects    atomic.Uint64 // accepted CONNECTs
	refused     atomic.Uint64 // refused CONNECTs
	failed      [len(access.HandshakeFailures)]atomic.Uint64
	logged      atomic.Int64 // second of the last log line about an unknown client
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
