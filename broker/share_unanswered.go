package broker

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
)

// This file remembers at which message the connections of a Shared Subscription's members have ended. A message that
// makes each member crash goes from one to the next, so no queue ever stands still.

const (
	maxUnanswered, maxUnansweredClients = 64, 10
	// unansweredMemory covers several moves between persistent members, which take 30 s each.
	unansweredMemory = 10 * time.Minute
)

// Unanswered is a message of a Shared Subscription that was the oldest in flight when connections ended. Messages have no
// identity, so Sum, a checksum of the payload, stands for one.
type Unanswered struct {
	Share, Topic string
	Sum          uint32
	// Clients are some of those whose connections have ended, the last of them at Last.
	Clients []string
	Last    time.Time
}

// unansweredMessages is safe for concurrent use.
type unansweredMessages struct {
	mu   sync.Mutex
	list []Unanswered
}

func (u *unansweredMessages) note(client string, d *session.Delivery) {
	if len(d.Message.Payload) == 0 { // a large one is not kept
		return
	}
	share, _, _ := strings.Cut(d.Share, "\x00") // members that have passed it on may follow
	sum := crc32.ChecksumIEEE(d.Message.Payload)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sort()
	i := slices.IndexFunc(u.list, func(x Unanswered) bool { return x.Sum == sum && x.Topic == d.Message.Topic && x.Share == share })
	if i < 0 {
		i = min(len(u.list), maxUnanswered-1)
		u.list = append(u.list[:i], Unanswered{Share: strings.Clone(share), Topic: strings.Clone(d.Message.Topic), Sum: sum})
	}
	x := &u.list[i]
	if x.Last = time.Now(); len(x.Clients) < maxUnansweredClients && !slices.Contains(x.Clients, client) {
		x.Clients = append(slices.Clip(x.Clients), client)
	}
}

// sort forgets old messages, and puts those with the most clients first. mu is held.
func (u *unansweredMessages) sort() {
	u.list = slices.DeleteFunc(u.list, func(x Unanswered) bool { return time.Since(x.Last) > unansweredMemory })
	slices.SortFunc(u.list, func(a, b Unanswered) int { return cmp.Or(len(b.Clients)-len(a.Clients), b.Last.Compare(a.Last)) })
}

// Unanswered returns the recent messages at which connections of this node have ended, those with the most clients first.
func (b *Broker) Unanswered() []Unanswered {
	b.unanswered.mu.Lock()
	defer b.unanswered.mu.Unlock()
	b.unanswered.sort()
	return slices.Clone(b.unanswered.list)
}
