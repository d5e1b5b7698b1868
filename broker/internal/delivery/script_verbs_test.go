package delivery

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var verbs = map[string]func(*player, args){
	"connect":  (*player).connect,
	"set":      func(p *player, a args) { p.setConditions(a, true) },
	"clear":    func(p *player, a args) { p.setConditions(a, false) },
	"deny":     func(p *player, a args) { p.env.Permissions = denied(a) },
	"sleep":    (*player).sleep,
	"written":  (*player).written,
	"resume":   func(p *player, _ args) { p.turn().Resume() },
	"describe": (*player).describe,
	"sample":   (*player).sample,
	"oversize": (*player).oversize,
	"close":    (*player).close,

	"offer":    (*player).offer,
	"sys":      (*player).sys,
	"entry":    (*player).entry,
	"puback":   func(p *player, a args) { p.acknowledge(packet.TypePuback, a) },
	"pubrec":   func(p *player, a args) { p.acknowledge(packet.TypePubrec, a) },
	"pubcomp":  func(p *player, a args) { p.acknowledge(packet.TypePubcomp, a) },
	"released": func(p *player, a args) { p.turn().Released(must(strconv.ParseUint(a[0], 10, 64))) },
	"absent":   func(p *player, a args) { p.turn().Absent(must(strconv.ParseUint(a[0], 10, 64))) },
	"join":     func(p *player, a args) { p.turn().JoinShare(a[0]) },
	"leave":    func(p *player, a args) { p.turn().LeaveShare(a[0]) },
	"relieve":  func(p *player, a args) { p.say("moved %d", p.turn().Relieve(a[0], a.number("limit", 0))) },

	"inspected":    (*player).inspected,
	"retry":        (*player).retry,
	"history-room": (*player).historyRoom,
	"history":      (*player).history,

	"hold":        (*player).beginHold,
	"subscribe":   (*player).subscribe,
	"suback":      (*player).suback,
	"unsubscribe": (*player).unsubscribe,
	"probed":      (*player).probed,
	"page":        (*player).page,
}

func (p *player) step(line string) ([]string, error) {
	words := strings.Fields(line)
	verb := verbs[words[0]]
	if verb == nil {
		return nil, errors.New("unknown verb")
	}
	p.lines = nil
	verb(p, words[1:])
	p.end()
	return p.lines, p.checkAccounts()
}

func (p *player) connect(a args) {
	*p = player{takesShortcuts: p.takesShortcuts, subscriptions: map[string]Subscription{}}
	window, isDurable := a.number("window", 10), a.flag("durable")
	p.env = Env{
		Wire: Wire{
			Out: &p.out, Payloads: payloads.NewTable(new(atomic.Int64)), MaxOutputBytes: a.number("output", 1<<20), MaxPacketBytes: uint32(a.number("max-packet", 0)), Version: packet.V5, Serving: true,
			Burst: Burst{Bytes: a.number("burst", 128<<20), Patience: time.Second, HasMemory: true, OutputGrows: a.text("burst") != ""},
		},
		Client: Client{
			ID: "me", Durable: isDurable, SentHi: uint64(a.number("sent-hi", 0)), RestoredSeq: uint64(a.number("restored", 0)),
			MaxQueuedMessages: a.number("queue", 1000), MaxQueuedBytes: 1 << 20, MessagesUnset: a.flag("grows"), BytesUnset: a.flag("grows") || a.flag("bytes-unset"),
			Policy:        shoalpb.QueuePolicy(shoalpb.QueuePolicy_value["QUEUE_POLICY_"+strings.ToUpper(cmp.Or(a.text("policy"), "reject"))]),
			InitialWindow: uint16(window), MaxWindow: uint16(a.number("max-window", window)), WindowRequested: a.flag("requested"),
			ConnectedAt: time.Hour,
		},
		Now: time.Hour,
	}
	if isDurable && a.text("queue") != "" {
		p.env.Client.ShardQueue = &shoalpb.QueueLimits{Messages: uint64(a.number("queue", 0))}
	}
	if a.flag("resumed") {
		p.env.ResumedAt = p.env.Now
	}
	if a.flag("v3") {
		p.env.Version = packet.V311
	}
	p.turn().UseAliases(uint16(a.number("aliases", 0)))
}

func (p *player) setConditions(a args, to bool) {
	conditions := map[string]*bool{
		"stalled": &p.isStalled, "gated": &p.env.Gated, "short": &p.env.ShortOfMemory, "subscribing": &p.env.Subscribing,
		"watched": &p.env.Watched, "reads-history": &p.env.ReadsHistory, "scarce": &p.env.Burst.IsScarce,
	}
	for _, name := range a {
		*conditions[name] = to
	}
	p.env.Burst.HasMemory = !p.env.ShortOfMemory
}

func (p *player) sleep(a args) {
	until := p.env.Now + must(time.ParseDuration(a[0]))
	advance := func(to time.Duration) {
		if p.out.pending > 0 {
			p.env.Burst.Stuck += to - p.env.Now
		}
		if p.env.Now = to; !p.env.Subscribing && to-p.env.ResumedAt >= ResumePatience {
			p.env.ResumedAt = 0
		}
	}
	for slices.Sort(p.wakes); len(p.wakes) > 0 && p.wakes[0] <= until; slices.Sort(p.wakes) {
		advance(p.wakes[0])
		p.wakes = p.wakes[1:]
		p.turn().Tick()
		p.end()
	}
	advance(until)
}

func (p *player) written(args) {
	p.out.pending, p.env.Burst.Stuck = 0, 0
	if !p.takesShortcuts || p.sender.HasWaiting() || p.env.ReadsHistory {
		p.turn().Written()
	}
}

func (p *player) describe(a args) {
	s := p.turn().Describe(a[0])
	p.say("window %d, in flight %d, unfinished %d, unsent %d, oldest %v", s.Window, s.InFlight, s.Waiting.Messages, s.Unsent, s.Waiting.Oldest)
}

func (p *player) sample(args) {
	s := p.turn().SampleBacklog(&p.lag)
	p.env.Burst.Tracked = s.IsBehind
	p.sayIf(s.IsBehind, "behind")
	p.sayIf(s.IsStarved, "starved")
	p.sayIf(s.Blocks, "blocks%s", word(s.Silence > 0, "after %v of silence", s.Silence))
}

func (p *player) oversize(args) {
	bytes, behind := p.turn().Oversize()
	p.sayIf(bytes > 0, "%d bytes, %v behind", bytes, behind)
}

func (p *player) close(a args) {
	p.env.Serving = false
	sentHi := p.turn().Close(map[bool]Reason{false: Closed, true: TooFarBehind}[a.flag("behind")])
	p.sayIf(p.env.Client.Durable, "sent-hi=%d", sentHi)
}

func newDelivery(a args) session.Delivery {
	m := &shoalpb.Message{Topic: a[0], Qos: uint32(a.number("qos", 0)), Retain: a.flag("retain"), Publisher: cmp.Or(a.text("from"), "other")}
	m.Payload = append([]byte(a.text("value")), make([]byte, a.number("size", 0))...)
	if a.text("expiry") != "" {
		ms := uint64(a.duration("expiry").Milliseconds())
		m.ExpiryMs = &ms
	}
	return session.Delivery{QoS: uint8(m.Qos), Share: a.text("share"), Refused: a.flag("refused"), Message: m}
}

// offer only lends its message, as a publisher's connection does.
func (p *player) offer(a args) {
	d := newDelivery(a)
	m := d.Message
	f := message.NewFanout(m)
	live := &Live{Message: m, Stamp: p.stamp, Overlaps: a.number("overlaps", 0)}
	p.unaccounted++
	switch {
	case p.takesShortcuts && p.try(f, &d):
	case d.Share != "" && d.QoS == 0:
		p.sayRefusal(p.turn().OfferSharedQoS0(f, false, nil))
	case d.Share != "":
		p.sayRefusal(p.turn().OfferShared(&d, a.flag("needs-room")))
	case p.turn().LeaveToRetainedSends(live):
		p.unaccounted--
	case d.QoS == 0:
		p.turn().OfferQoS0(f, false, nil, live)
	default:
		p.turn().Offer(f, &d, live)
	}
	p.end()
	f.Free()
	m.Topic, m.Payload = "reused", nil
}

func (p *player) sayRefusal(reason Reason) {
	if reason != NotDropped {
		p.unaccounted--
		p.say("not taken: %s", ReasonNames[reason])
	}
}

func (p *player) try(f *message.Fanout, d *session.Delivery) bool {
	w := p.env.Wire
	if !w.isFull() {
		w.Burst = Burst{}
	}
	if d.QoS == 0 && p.sender.TrySendQoS0(&w, f, false, nil) || d.QoS > 0 && d.Share == "" && p.sender.TrySend(&w, d) {
		p.unaccounted--
		return true
	}
	return false
}

func (p *player) sys(a args) {
	p.turn().OfferSysValues(retained(a), a[0], 0)
}

// retained returns a retained message for each TOPIC=VALUE.
func retained(a args) (messages []*shoalpb.Message) {
	for _, word := range a {
		if name, value, ok := strings.Cut(word, "="); ok && name != "from" && name != "expiry" && name != "size" {
			d := newDelivery(args{name, "qos=2", "retain", "value=" + value, "from=" + a.text("from"), "expiry=" + a.text("expiry"), "size=" + a.text("size")})
			messages = append(messages, d.Message)
		}
	}
	return messages
}

func (p *player) entry(a args) {
	d := newDelivery(a)
	d.Seq, d.After, d.Age = uint64(a.number("seq", 0)), uint64(a.number("after", 0)), a.duration("age")
	d.Retain, d.Report, d.Released = a.flag("retain"), a.flag("report"), a.flag("released")
	d.Ordered, d.AtMs = a.flag("ordered"), uint64(a.number("at", 0))
	if a.flag("of-history") {
		d.Message.History = &shoalpb.HistoryOrigin{Name: "h"}
	}
	if n := a.number("waiting", 0); n > 0 {
		d.Backlog = &shoalpb.Backlog{Waiting: uint64(n), Sendable: 20, Room: 1_000_000}
	}
	p.turn().Deliver([]session.Delivery{d})
}

func (p *player) acknowledge(t packet.Type, a args) {
	var acks []packet.Ack
	for _, id := range a.names() {
		acks = append(acks, packet.Ack{Type: t, PacketID: uint16(must(strconv.Atoi(id))), Code: packet.Code(a.number("code", 0))})
	}
	p.turn().Acknowledge(acks)
}

// inspected scans a queue whose shard has one page of topics.
func (p *player) inspected(a args) {
	for more := true; more; {
		facts := session.QueueFacts{CanPassOn: func(string) bool { return a.flag("others") }}
		if filter := a.text("subscription"); filter != "" {
			facts.Subscriptions = []*shoalpb.Subscription{{Filter: filter}}
		}
		if p.scan.Next(p.env.Now) != nil {
			facts.Topics = &shoalpb.QueueTopics{Names: strings.Fields(a.text("topic")), Crowded: a.flag("crowded")}
		}
		more = p.scan.Advance(facts, p.env.Permissions, p.env.Now)
	}
	p.turn().Inspected(p.queueHold, &p.scan)
}

func (p *player) retry(args) {
	topic, waits := p.turn().RetryQueueHold(p.queueHold, true)
	p.sayIf(waits, "waits at %s", topic)
}

func (p *player) historyRoom(args) {
	messages, _ := p.turn().HistoryRoom()
	p.say("%d messages", messages)
}

func (p *player) history(a args) {
	var page []*shoalpb.Message
	for _, name := range a.names() {
		page = append(page, &shoalpb.Message{Topic: name, History: &shoalpb.HistoryOrigin{Name: "h"}})
	}
	p.sayIf(!p.turn().OfferHistory(&shoalpb.Subscription{Qos: uint32(a.number("qos", 0))}, page), "read again")
}

func (p *player) beginHold(a args) {
	var filters []NewFilter
	for _, filter := range a {
		filters = append(filters, NewFilter{Filter: filter})
	}
	p.hold = p.turn().BeginHold(filters)
}

func (p *player) subscribe(a args) {
	p.stamp++
	sub, replaces := p.subscriptions[a[0]]
	sub.QoS, sub.NoLocal, sub.Exists = uint8(a.number("qos", 0)), a.flag("no-local"), true
	r := p.turn().AnnounceRetainedSend(a[0], sub.NoLocal, replaces, p.stamp, 100)
	if replaces {
		p.turn().SetNoLocal(a[0], sub.NoLocal)
	}
	if a.flag("no-retained") {
		p.turn().WithdrawRetainedSend(r)
	} else {
		sub.Born = p.stamp
		p.turn().ConfirmRetainedSend(r, p.hold, sub.Born, replaces)
		p.unanswered = append(p.unanswered, r)
	}
	p.subscriptions[a[0]] = sub
	p.sayIf(a.flag("prefetch") && !p.turn().Prefetch(p.unanswered, "SUBACK"), "SUBACK does not wait")
}

func (p *player) suback(a args) {
	if p.env.ResumedAt != 0 {
		p.env.ResumedAt = p.env.Now
	}
	p.env.Subscribing, p.env.HasSubscribed = false, true
	p.turn().StartRetainedSends(p.unanswered, p.hold, !a.flag("failed"))
	p.turn().Subscribed()
	p.unanswered, p.hold = nil, nil
}

func (p *player) unsubscribe(a args) {
	delete(p.subscriptions, a[0])
	p.turn().CancelRetainedSend(a[0])
}

func (p *player) probed(a args) {
	read := p.takeRead()
	var some []bool
	for i := 0; i < len(read.Filters) && !a.flag("failed"); i++ {
		some = append(some, a.flag(read.Filters[i]))
	}
	p.turn().Probed(read, some)
}

func (p *player) page(a args) {
	read, page := p.takeRead(), session.RetainedPage{Messages: retained(a), Next: session.RetainedCursor{Done: !a.flag("more")}}
	if n := len(page.Messages); n > 0 {
		page.Next.After = page.Messages[n-1].Topic
	}
	p.turn().Fetched(read, &Answer{
		Pages: []session.RetainedPage{page}, Failed: a.flag("failed"), Subscriptions: []Subscription{p.subscriptions[read.Subscriptions(1)[0]]},
	})
}

func (p *player) takeRead() *Read {
	read := p.read
	p.read = nil
	return read
}
