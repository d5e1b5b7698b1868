// Package check validates the commands and proposals of a shard's log. A leader checks them before it proposes them,
// because a committed entry that a replica cannot apply would stop its node. kinds.go of package shard names the
// function for each kind. The functions do not change their arguments.
package check

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var (
	// ErrUnknownField is the error for an entry that a later build has written.
	ErrUnknownField = errors.New("field unknown to this build")
	errIncomplete   = errors.New("a required field is missing")
	// ErrNotForShard is the error for a command that only the directory accepts, or that
	// only nodes may send.
	ErrNotForShard = errors.New("not allowed in a shard's log")
	// ErrValue is the error for a number that is too large.
	ErrValue = errors.New("value out of range")
)

// Fence returns an error if a shoalpb.Fence is invalid.
func Fence(f *shoalpb.Fence) error {
	if err := Known(f); err != nil {
		return err
	}
	for _, n := range f.Nodes {
		if n.Node == "" {
			return errIncomplete
		}
		if err := Known(n); err != nil {
			return err
		}
	}
	for _, s := range f.Sent {
		if s.Target.GetNode() == "" {
			return errIncomplete
		}
		if err := errors.Join(checkNumber(s.Last), Known(s), Known(s.Target)); err != nil {
			return err
		}
	}
	return nil
}

// Budget returns an error if a shoalpb.Budget is invalid.
func Budget(b *shoalpb.Budget) error {
	errs := []error{checkNumber(b.Queued), checkNumber(b.Reclaim), Known(b)}
	for _, o := range b.Owners {
		errs = append(errs, checkNumber(o.Entries), Known(o))
	}
	return errors.Join(errs...)
}

// Load returns an error if a shoalpb.Load is invalid.
func Load(l *shoalpb.Load) error {
	if err := stream.CheckKnown(l); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	if err := checkLoadFile(l.File); err != nil {
		return err
	}
	for _, m := range l.Messages {
		if err := errors.Join(checkNumber(m.Number), checkMessage(m.Message)); err != nil {
			return err
		}
	}
	for _, q := range l.Queues {
		isValid := func(seq, _ uint64, _ *queue.Origin, flag queue.Flag) bool { return seq <= maxNumber && flag.QoS() <= 2 }
		if err := errors.Join(checkClient(q.Client), queue.Decode(q.Queue, q.Shares, isValid)); err != nil {
			return err
		}
	}
	for _, s := range l.Sessions {
		if err := checkLoadSession(s); err != nil {
			return err
		}
	}
	for _, h := range l.Histories {
		if err := errors.Join(checkDefinition(h.State.GetDefinition()), checkNumber(h.State.GetResumeAt())); err != nil {
			return err
		}
	}
	for _, t := range l.Tails {
		if err := checkLoadTail(t); err != nil {
			return err
		}
	}
	for _, r := range l.Retained {
		if err := errors.Join(checkMessage(r.Message), topic.ValidateName(r.Message.GetTopic())); err != nil {
			return err
		}
	}
	for _, w := range l.Wakes {
		if err := errors.Join(checkClient(w.Client), checkWill(w.Will)); err != nil {
			return err
		}
	}
	for _, d := range l.Due {
		if err := checkMessage(d.Message); err != nil {
			return err
		}
	}
	return nil
}

// Arrival checks an Arrival. All messages that its queues and Wills refer to must be in it.
func Arrival(a *shoalpb.Arrival) error {
	if err := stream.CheckKnown(a); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	has := map[uint64]bool{}
	for _, m := range a.Messages {
		if err := checkMessage(m.Message); err != nil {
			return err
		}
		has[m.Number] = true
	}
	for _, q := range a.Queues {
		isValid := func(seq, number uint64, _ *queue.Origin, flag queue.Flag) bool {
			return seq <= maxNumber && has[number] && flag.QoS() <= 2
		}
		if err := errors.Join(checkClient(q.Client), queue.Decode(q.Queue, q.Shares, isValid)); err != nil {
			return err
		}
	}
	for _, w := range a.Wills {
		if err := checkClient(w.Client); err != nil || !has[w.Message] {
			return fmt.Errorf("the Will of client %q has an invalid client identifier or no message: %w", w.Client, ErrValue)
		}
	}
	for _, r := range a.Retained {
		if !has[r.Message] {
			return fmt.Errorf("retained message %d is not in the page: %w", r.Message, ErrValue)
		}
	}
	for _, data := range a.Sessions {
		if err := checkArrivingSession(data); err != nil {
			return err
		}
	}
	return nil
}

func checkArrivingSession(data []byte) error {
	row := &shoalpb.SessionRow{}
	if err := row.UnmarshalVT(data); err != nil {
		return fmt.Errorf("decode a session: %w", err)
	}
	if err := stream.CheckKnown(row); err != nil {
		return fmt.Errorf("%w: %w", ErrUnknownField, err)
	}
	filters := map[string]bool{}
	for _, sub := range row.Subscriptions {
		if err := checkFilter(sub.Filter); err != nil {
			return err
		}
		filters[sub.Filter] = true
	}
	for _, r := range row.Received {
		if len(r.Pending) > 0 || r.Retained != nil {
			return fmt.Errorf("client %q has messages in transit: %w", row.Client, ErrValue)
		}
	}
	for _, r := range row.Replays {
		if !filters[r.Subscription.GetFilter()] || r.Group == 0 {
			return fmt.Errorf("replay of filter %q has no subscription or no position: %w", r.Subscription.GetFilter(), ErrValue)
		}
	}
	for _, x := range row.Snapshots {
		if err := checkWaiting(x.Waiting); err != nil {
			return err
		}
	}
	if len(row.Queue) > 0 || row.QueueRows > 0 || len(row.Wills) > 0 || row.Conn != 0 && row.Node == "" {
		return fmt.Errorf("session of client %q has a queue, pending Wills or an owner without a node: %w", row.Client, ErrValue)
	}
	return errors.Join(checkClient(row.Client), checkNumber(row.NextSeq), checkNumber(row.SentHi),
		checkHistoryReplay(row.HistoryReplay), Subscribe(&shoalpb.Subscribe{Subscriptions: row.Subscriptions}))
}

func checkLoadSession(s *shoalpb.LoadSession) error {
	for _, r := range s.Received {
		if r.Id == 0 || r.Id > 65535 {
			return fmt.Errorf("packet identifier %d: %w", r.Id, ErrValue)
		}
	}
	for _, sub := range s.Subscriptions {
		if err := checkFilter(sub.Filter); err != nil {
			return err
		}
	}
	return errors.Join(checkClient(s.Client), checkNumber(s.NextSeq), checkNumber(s.SentHi), checkLimits(s.Limits), checkWaiting(s.Waiting),
		checkHistoryReplay(s.HistoryReplay), RulesStamp(s.RulesStamp), Subscribe(&shoalpb.Subscribe{Subscriptions: s.Subscriptions}))
}

func checkWaiting(list []*shoalpb.WaitingCopy) error {
	for _, c := range list {
		if c.Qos > 2 {
			return fmt.Errorf("QoS %d: %w", c.Qos, ErrValue)
		}
		if err := checkMessage(c.Message); err != nil {
			return err
		}
	}
	return nil
}

// maxNumber is more than a shard can ever count. Above it, the next numbers would begin at 0 again.
const maxNumber = 1 << 62

// checkNumber checks a number from which a shard continues to count.
func checkNumber(n uint64) error {
	if n > maxNumber {
		return fmt.Errorf("number %d: %w", n, ErrValue)
	}
	return nil
}

// checkFilter checks a Topic Filter that does not come from a client.
func checkFilter(name string) error {
	if _, _, _, err := topic.ParseShare(name); err != nil {
		return fmt.Errorf("topic filter %q: %w: %w", name, ErrValue, err)
	}
	return nil
}

// checkClient checks a Client Identifier.
func checkClient(name string) error {
	if name == "" || strings.Contains(name, "\x00") {
		return fmt.Errorf("client identifier %q: %w", name, ErrValue)
	}
	return nil
}

// Recover returns an error if a shoalpb.Recover is invalid.
func Recover(r *shoalpb.Recover) error {
	if r.Server == nil {
		return errIncomplete
	}
	if err := Known(r); err != nil {
		return err
	}
	return Known(r.Server)
}

// OutboxAnswered returns an error if a shoalpb.OutboxAnswered is invalid.
func OutboxAnswered(o *shoalpb.OutboxAnswered) error {
	if err := Known(o); err != nil {
		return err
	}
	if o.Target == nil {
		return errIncomplete
	}
	for _, a := range o.Refused {
		// Answers to an outbox have only a code.
		if a.Open != nil || a.Subscribe != nil || a.Unsubscribe != nil {
			return ErrNotForShard
		}
		if err := Known(a); err != nil {
			return err
		}
	}
	return Known(o.Target)
}

// Append returns an error if a shoalpb.Append is invalid.
func Append(a *shoalpb.Append) error {
	if err := Known(a); err != nil {
		return err
	}
	for _, p := range a.Picks {
		if err := checkPick(p); err != nil {
			return err
		}
	}
	return checkMessage(a.Message)
}

func checkPick(p *shoalpb.Pick) error {
	for _, t := range p.Without {
		if err := Known(t); err != nil {
			return err
		}
	}
	if p.Home != nil {
		if err := Known(p.Home); err != nil {
			return err
		}
		if p.Home.Qos > 2 {
			return ErrValue
		}
	}
	if shoalpb.QueuePolicy_name[int32(p.Policy)] == "" {
		return fmt.Errorf("queue policy %d: %w", p.Policy, ErrValue)
	}
	return Known(p)
}

// Retain returns an error if a shoalpb.Retain is invalid.
func Retain(r *shoalpb.Retain) error {
	if err := Known(r); err != nil {
		return err
	}
	return checkMessage(r.Message)
}

func checkMessage(m *shoalpb.Message) error {
	if m == nil {
		return errIncomplete
	}
	if m.Qos > 2 {
		return fmt.Errorf("QoS %d: %w", m.Qos, ErrValue)
	}
	if m.History != nil {
		return errors.Join(Known(m), Known(m.History))
	}
	return Known(m)
}

// Open checks an Open. It refuses the names of the rows that a restore makes: a session with such a
// name would keep all other clients out.
func Open(o *shoalpb.Open) error {
	if err := Known(o); err != nil {
		return err
	}
	if err := checkClient(o.Client); err != nil {
		return err
	}
	if o.Window > 65535 {
		return fmt.Errorf("window %d: %w", o.Window, ErrValue)
	}
	if err := errors.Join(checkLimits(o.Limits), RulesStamp(o.RulesStamp)); err != nil {
		return err
	}
	return checkWill(o.Will)
}

// RulesStamp returns an error if a shoalpb.RulesStamp is invalid. It may be nil.
func RulesStamp(s *shoalpb.RulesStamp) error {
	if s == nil {
		return nil
	}
	err := errors.Join(Known(s), checkReceiver(s.Receiver))
	for _, r := range s.LaterRules {
		err = errors.Join(err, Known(r))
	}
	return err
}

func checkReceiver(r *shoalpb.Receiver) error {
	switch {
	case r == nil:
		return nil
	case r.Subject == nil:
		return errors.New("a receiver has no subject")
	}
	return errors.Join(Known(r), Known(r.Subject))
}

// RulesUpdate returns an error if a shoalpb.RulesUpdate is invalid.
func RulesUpdate(c *shoalpb.RulesUpdate) error {
	err := Known(c)
	for _, q := range c.Queues {
		err = errors.Join(err, Known(q), checkReceiver(q.Receiver))
		for _, r := range q.Rules {
			err = errors.Join(err, Known(r))
		}
	}
	return err
}

// LimitsUpdate returns an error if a shoalpb.LimitsUpdate is invalid.
func LimitsUpdate(c *shoalpb.LimitsUpdate) error {
	err := Known(c)
	for _, q := range c.Queues {
		err = errors.Join(err, Known(q), checkLimits(q.Stored))
	}
	for _, q := range c.Tenants {
		err = errors.Join(err, Known(q))
	}
	return err
}

// SetQueueLimits returns an error if a shoalpb.SetQueueLimits is invalid.
func SetQueueLimits(c *shoalpb.SetQueueLimits) error {
	if err := Known(c); err != nil {
		return err
	}
	if _, ok := shoalpb.QueuePolicy_name[int32(c.GetPolicy())]; !ok {
		return fmt.Errorf("policy %d: %w", c.GetPolicy(), ErrValue)
	}
	return checkClient(c.Client)
}

// EndOffline returns an error if a shoalpb.EndOffline is invalid.
func EndOffline(c *shoalpb.EndOffline) error {
	if err := Known(c); err != nil {
		return err
	}
	if c.OfflineMs == 0 {
		return fmt.Errorf("offline for 0 ms: %w", ErrValue)
	}
	return checkClient(c.Client)
}

func checkLimits(l *shoalpb.QueueLimits) error {
	switch {
	case l == nil:
		return nil
	case shoalpb.QueuePolicy_name[int32(l.Policy)] == "":
		return fmt.Errorf("queue policy %d: %w", l.Policy, ErrValue)
	case l.Configured != nil:
		return errors.Join(Known(l), Known(l.Configured), checkLimits(l.WithStored(nil, "")))
	}
	return Known(l)
}

func checkWill(w *shoalpb.Will) error {
	if w == nil {
		return nil
	}
	if err := errors.Join(Known(w), Known(w.Login), Known(w.Login.GetSubject())); err != nil {
		return err
	}
	return checkMessage(w.Message)
}

// Subscribe returns an error if a shoalpb.Subscribe is invalid.
func Subscribe(s *shoalpb.Subscribe) error {
	for _, sub := range s.Subscriptions {
		if sub.Qos > 2 || sub.RetainHandling > 2 {
			return fmt.Errorf("subscription options: %w", ErrValue)
		}
		if err := errors.Join(Known(sub), checkCursor(sub.History), RulesStamp(sub.RulesStamp)); err != nil {
			return err
		}
		for _, r := range sub.ReceiveRules {
			if err := Known(r); err != nil {
				return err
			}
		}
	}
	return Known(s)
}

// Page returns an error if a shoalpb.Page is invalid.
func Page(p *shoalpb.Page) error {
	if len(p.Bodies) > len(p.Messages) {
		return fmt.Errorf("%d bodies for %d messages: %w", len(p.Bodies), len(p.Messages), ErrValue)
	}
	for _, m := range p.Messages {
		if err := checkMessage(m); err != nil {
			return err
		}
	}
	return Known(p)
}

// Live returns an error if a shoalpb.Live is invalid.
func Live(l *shoalpb.Live) error {
	if l.Client == "" || l.Conn == 0 && !session.IsConnector(l.Client) && !isHistory(l.Client) {
		return errIncomplete
	}
	if err := checkMessage(l.Message); err != nil {
		return err
	}
	return Known(l)
}

// Received returns an error if a shoalpb.Received is invalid.
func Received(r *shoalpb.Received) error {
	if r.Id == 0 || r.Id > 65535 {
		return fmt.Errorf("packet identifier %d: %w", r.Id, ErrValue)
	}
	if err := checkTargets(r.Targets, r.Picks); err != nil {
		return err
	}
	if err := checkMessage(r.Message); err != nil {
		return err
	}
	return Known(r)
}

// Dispatch returns an error if a shoalpb.Dispatch is invalid.
func Dispatch(d *shoalpb.Dispatch) error {
	if d.Due == 0 {
		return errIncomplete
	}
	if err := checkTargets(d.Targets, d.Picks); err != nil {
		return err
	}
	if d.Message != nil {
		return errors.Join(checkMessage(d.Message), Known(d))
	}
	return Known(d)
}

// Announce returns an error if a shoalpb.Announce is invalid.
func Announce(a *shoalpb.Announce) error {
	for _, r := range a.Runs {
		if err := checkTargets(r.Targets, r.Picks); err != nil {
			return err
		}
		if err := Known(r); err != nil {
			return err
		}
	}
	return Known(a)
}

// checkTargets checks the targets of a message. The directory, group 0, is not allowed.
func checkTargets(targets []*shoalpb.Target, picks []*shoalpb.TargetPick) error {
	check := func(t *shoalpb.Target) error {
		if (t.GetNode() == "") == (t.GetGroup() == 0) {
			return fmt.Errorf("a target must name either a node or a shard: %w", ErrValue)
		}
		return Known(t)
	}
	for _, t := range targets {
		if err := check(t); err != nil {
			return err
		}
	}
	for _, p := range picks {
		if p.Pick == nil {
			return errIncomplete
		}
		if err := check(p.Target); err != nil {
			return err
		}
		if err := Known(p); err != nil {
			return err
		}
		if err := checkPick(p.Pick); err != nil {
			return err
		}
	}
	return nil
}

// Known returns an error if m has fields of a later build. It does not check the messages
// inside m.
func Known[M interface{ ProtoReflect() protoreflect.Message }](m M) error {
	if len(m.ProtoReflect().GetUnknown()) > 0 {
		return fmt.Errorf("%s: %w", m.ProtoReflect().Descriptor().Name(), ErrUnknownField)
	}
	return nil
}
