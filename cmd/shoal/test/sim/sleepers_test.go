package sim

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has offline sessions with small queues. They are sent messages that expire or that their rules deny, while an operator
// changes their limits and rules. Packets and commands alone say which messages fit, and only the others may cost one.

const (
	roomIsKept = "only allowed and unexpired messages fill a queue"

	sleeperHost   = 44
	sleeperUser   = "sleepers"
	sleeperExpiry = 2 * time.Second
)

// The last levels of a sleeper's topics. A sleeper with rules never may read deniedTopic, and lateTopic only after their change.
const (
	keptTopic   = "kept"
	briefTopic  = "brief"
	deniedTopic = "denied"
	lateTopic   = "late"
)

var queuePolicies = map[string]shoalpb.QueuePolicy{
	"drop-oldest": shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST, "drop-new": shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW,
	"reject": shoalpb.QueuePolicy_QUEUE_POLICY_REJECT, "block": shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK,
	"auto": shoalpb.QueuePolicy_QUEUE_POLICY_AUTO,
}

func holdsBack(policy string) bool { return policy == "reject" || policy == "block" }

func dropsForRoom(policy string) bool {
	return policy == "drop-oldest" || policy == "drop-new" || policy == "reject"
}

// dormitory is the sleepers of a run.
type dormitory struct {
	l        *load
	secret   string
	sleepers []*sleeper
	running  sync.WaitGroup
	// rulesMayDiffer: a user or a rule may have changed since the sleepers have subscribed, so denied messages count.
	rulesMayDiffer atomic.Bool
	// changed is when the change of the rules has succeeded.
	changed atomic.Pointer[time.Time]
}

// sleeper is one session. Its goroutine owns the fields.
type sleeper struct {
	probe
	d        *dormitory
	hasRules bool
	// limit is the lowest that may be in force. mayHoldBack: so may a policy that rejects or blocks.
	limit          int
	mayHoldBack    bool
	mayDropForRoom bool             // a policy that drops in a shortage has been chosen for it
	sent           []sleeperMessage // by number
	// excess counts the messages that may not have fitted. Each may cost one message.
	excess int
}

type sleeperMessage struct {
	topic     string
	isAllowed bool      // for certain, when it was sent
	acked     time.Time // zero if it was not
}

func (m sleeperMessage) isOwed() bool {
	return m.isAllowed && m.topic != briefTopic && !m.acked.IsZero()
}

// beginDormitory must come before the first fault. With editsUsers, other parts of the load change users or connectors.
func (l *load) beginDormitory(r *rand.Rand, editsUsers bool) {
	w, d := l.w, &dormitory{l: l}
	l.dormitory = d
	d.rulesMayDiffer.Store(editsUsers)
	if err := w.command(r, "add "+sleeperUser, d.addUser); err != nil {
		w.Violate(available, "", "without faults, a user cannot be added: %v", err)
		return
	}
	for i := range 6 {
		s := &sleeper{d: d, hasRules: i%2 == 0, limit: limitedQueue, mayHoldBack: holdsBack(w.overflow), mayDropForRoom: dropsForRoom(w.overflow)}
		s.probe = probe{w, l.ctx, fork(r), fmt.Sprint("limited-dormant", i, "-", r.IntN(1000))} // watchLosses expects this prefix
		switch code, ok := s.peek(true); {
		case !ok:
			w.Violate(available, s.name, "without faults, %s cannot subscribe", s.name)
		case code.Failed():
			w.Violate(roomIsKept, s.name, "with %s, the SUBSCRIBE of %s is answered with %v", w.overflow, s.name, code)
		default:
			d.sleepers = append(d.sleepers, s)
		}
	}
	time.Sleep(2 * time.Second) // the shards learn of the new rules
	for _, s := range d.sleepers {
		d.start(s.run)
	}
	if after := between(r, 0, time.Minute); oneIn(r, 2) {
		d.start(func() { d.changeRules(r, after) })
	}
}

func (d *dormitory) start(f func()) {
	d.running.Add(1)
	d.l.running.Go(func() {
		defer d.running.Done()
		f()
	})
}

// addUser gives it only rules that deny: one that allows would change the default for all users.
func (d *dormitory) addUser(ctx context.Context, at *process) error {
	added, err := at.Users().Add(ctx, types.NewUser{Name: sleeperUser})
	d.secret = added.Secret
	for _, level := range []string{lateTopic, deniedTopic} {
		if err == nil {
			_, err = at.Users().AddRule(ctx, types.NewRule{User: sleeperUser, Rule: types.Rule{Deny: []string{"subscribe"}, Topics: []string{"room/+/" + level}}})
		}
	}
	return err
}

// changeRules allows lateTopic. It tries once, because a repeat could remove the other rule.
func (d *dormitory) changeRules(r *rand.Rand, after time.Duration) {
	if !worldtest.Pause(d.l.ctx, after) {
		return
	}
	d.rulesMayDiffer.Store(true)
	err := d.l.w.command(r, "allow the topic "+lateTopic, func(ctx context.Context, at *process) error {
		_, err := at.Users().RemoveRule(ctx, types.RuleRemoval{User: sleeperUser, Position: 1})
		return err
	})
	if err == nil {
		d.changed.Store(new(time.Now()))
		d.l.w.Count("changes of rules")
	}
}

// hasSettled reports whether the cluster has been calm since a time.
func (w *world) hasSettled(t time.Time) bool { return w.settledAfter(t) != never }

// run takes random steps. It ends early if one may have its effect at any later time.
func (s *sleeper) run() {
	for step, goesOn := 0, true; step < 20 && goesOn && !s.HasFailed(); step++ {
		if !s.d.l.IsEnding() && !worldtest.Pause(s.ctx, between(s.rand, 0, 6*time.Second)) {
			return
		}
		switch kind := s.rand.IntN(10); {
		case kind < 2:
			s.publish(keptTopic, pick(s.rand, 1, 3, 8))
		case kind < 4 && s.hasRules:
			s.publish(pick(s.rand, deniedTopic, lateTopic), pick(s.rand, 2, 2*limitedQueue))
			s.publish(keptTopic, 1)
		case kind < 6:
			s.outwaitExpiry()
		case kind < 9:
			goesOn = s.changeLimits()
		default:
			goesOn = s.visitBriefly()
		}
	}
}

// load returns the most messages that may count for the limit.
func (s *sleeper) load() (count int) {
	for number, m := range s.sent {
		switch {
		case m.topic == briefTopic && expiredStayInFiles.If(s.tails.HeadMessages > 0 && uint64(number) >= s.tails.HeadMessages):
			count++
		case m.topic == briefTopic && !m.acked.IsZero() && s.hasSettled(m.acked.Add(sleeperExpiry)):
		case (m.topic == deniedTopic || m.topic == lateTopic) && !s.d.rulesMayDiffer.Load():
		default:
			count++
		}
	}
	return count
}

// publish sends messages one by one. It leaves out those that may not fit, unless the queue certainly drops them. So the
// connection's judge accepts no rejection, and no wait.
func (s *sleeper) publish(level string, count int) {
	c := s.visit(s.anyReady(), fmt.Sprint("for-", s.name, "-", len(s.sent)))
	if c == nil {
		return
	}
	defer c.Disconnect()
	for range count {
		load := s.load()
		if load >= s.limit && (s.mayHoldBack || s.excess >= 3 && level != deniedTopic && level != lateTopic) {
			return
		}
		changed := s.d.changed.Load()
		m := sleeperMessage{topic: level, isAllowed: level != deniedTopic && (level != lateTopic || changed != nil && s.hasSettled(*changed))}
		p := &packet.Publish{
			Topic: fmt.Append(nil, "room/", s.name, "/", level), QoS: packet.QoS1, Payload: binary.BigEndian.AppendUint32(nil, uint32(len(s.sent))),
			HasExpiry: level == briefTopic, MessageExpiry: uint32(sleeperExpiry.Seconds()),
		}
		if c.Publish(s.ctx, p) {
			m.acked = time.Now()
		}
		// The rules may have changed meanwhile.
		if s.sent = append(s.sent, m); s.load() > s.limit || load >= s.limit && level != deniedTopic && level != lateTopic {
			s.excess++
		}
		if m.acked.IsZero() {
			return
		}
	}
}

// outwaitExpiry fills the queue with messages that expire, and then needs their room.
func (s *sleeper) outwaitExpiry() {
	s.publish(briefTopic, s.limit-s.load())
	expires := time.Now().Add(sleeperExpiry)
	if until(20*time.Second, func() error {
		if s.ctx.Err() == nil && !s.hasSettled(expires) {
			return context.DeadlineExceeded
		}
		return nil
	}) == nil {
		s.Count("expired queues")
	}
	s.publish(keptTopic, 2)
}

// changeLimits sets a limit far below or somewhat above what the queue has, and perhaps a policy.
func (s *sleeper) changeLimits() (isCertain bool) {
	limit, policy := pick(s.rand, 1, s.load()+3, s.load()+limitedQueue), pick(s.rand, append([]string{"", ""}, overflowPolicies...)...)
	c := &shoalpb.SetQueueLimits{Client: s.name, Messages: new(uint64(limit))}
	if policy != "" {
		c.Policy = new(queuePolicies[policy])
	}
	s.mayDropForRoom = s.mayDropForRoom || dropsForRoom(policy)
	var isOffline, isAsked bool
	err := s.command(s.rand, fmt.Sprint("limit ", s.name, " to ", limit, " ", policy), func(ctx context.Context, at *process) (err error) {
		isAsked = true
		isOffline, err = at.Node().Inventory.SetQueueLimits(ctx, c)
		return err
	})
	if err == nil && isOffline {
		if s.limit = limit; policy != "" {
			s.mayHoldBack = holdsBack(policy)
		}
		s.Count("changes of limits")
	}
	return err == nil || !isAsked
}

// visitBriefly connects and takes nothing. The operator's limits stay if the queue is not below those of the settings.
func (s *sleeper) visitBriefly() (isCertain bool) {
	owed := 0
	for _, m := range s.sent {
		if m.isOwed() && m.topic == keptTopic {
			owed++
		}
	}
	if owed-s.mayLose() < limitedQueue {
		s.limit, s.mayHoldBack = min(s.limit, limitedQueue), s.mayHoldBack || holdsBack(s.overflow)
	}
	_, ok := s.peek(oneIn(s.rand, 2))
	return ok
}

// mayLose adds to excess the messages without an acknowledgement: they may come at any time, and under any limit.
func (s *sleeper) mayLose() int {
	if s.mayDropForRoom && s.mayBeShort() {
		return len(s.sent)
	}
	count := s.excess
	for _, m := range s.sent {
		if m.acked.IsZero() {
			count++
		}
	}
	return count
}

func (s *sleeper) resume(window uint16) *servertest.Conn {
	at := s.anyReady()
	if at == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	hello := &packet.Connect{Version: packet.V5, ClientID: s.name, HasSessionExpiry: true, SessionExpiry: math.MaxUint32, ReceiveMaximum: window}
	port := uint16(limitedPort)
	if s.hasRules {
		port, hello.HasUsername, hello.Username, hello.HasPassword, hello.Password = limitedUsersPort, true, sleeperUser, true, []byte(s.d.secret)
	}
	socket, err := s.cluster.Net.Stack(sleeperHost).Dial(ctx, at.Host.Addr(port))
	if err != nil {
		return nil
	}
	c := servertest.NewConn(s.History, socket, at.Name, servertest.Untimed{})
	if !c.Handshake(ctx, hello) || c.Connack.Code.Failed() {
		c.Close()
		return nil
	}
	return c
}

// peek connects, perhaps subscribes, and leaves without an answer to any message.
func (s *sleeper) peek(subscribes bool) (code packet.Code, ok bool) {
	c := s.resume(1)
	if c == nil {
		return 0, false
	}
	defer c.Disconnect()
	if !subscribes {
		return 0, true
	}
	c.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "room/" + s.name + "/+", QoS: packet.QoS1}}})
	for end := time.Now().Add(patience); !c.Ended && time.Now().Before(end); {
		if a, is := c.Next(end).(*packet.Suback); is {
			return a.Codes[0], true
		}
	}
	return 0, false
}

// settle ends the load, and lets each sleeper read its queue. d may be nil.
func (d *dormitory) settle() {
	if d == nil {
		return
	}
	d.l.End()
	d.running.Wait()
	var checks sync.WaitGroup
	for _, s := range d.sleepers {
		checks.Go(s.check)
	}
	checks.Wait()
}

func (s *sleeper) check() {
	c := s.resume(0)
	if c == nil {
		s.Violate(available, s.name, "without faults, %s cannot connect", s.name)
		return
	}
	got := make([]bool, len(s.sent))
	for p := c.Next(time.Now().Add(patience)); p != nil; p = c.Next(time.Now().Add(patience)) {
		c.Answer(p)
		if m, is := p.(*packet.Publish); is {
			got[binary.BigEndian.Uint32(m.Payload)] = true
		}
	}
	c.Disconnect()
	var lost []int
	for number, m := range s.sent {
		if m.isOwed() && !got[number] {
			lost = append(lost, number)
		} else if m.topic == deniedTopic && got[number] {
			s.Violate(roomIsKept, s.name, "%s gets message %d, which its rules deny", s.name, number)
		}
	}
	dropped := s.droppedFor(s.name)
	s.droppedElsewhere.Add(dropped)
	if most := s.mayLose(); len(lost) > 0 && !servertest.QueueOverflows.If(len(lost) <= most) || int(dropped) < len(lost) || int(dropped) > most {
		s.Violate(roomIsKept, s.name, "%s lacks the messages %v, and %d count as dropped, while %d may not have fitted", s.name, lost, dropped, most)
	}
	if slices.Contains(got, true) {
		s.Count("sleepers")
	}
}
