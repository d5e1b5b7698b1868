// Package quota divides a shard's limits fairly, so that one user cannot fill the shard for all others. It counts
// sessions and messages by payer, which is whoever they are charged to.
//
// A payer is a user, or the address of anonymous clients, and below it each client that has
// retained messages. Nodes identify users and addresses by a hash; 0 is the payer for
// everything that was stored in format 1. A tenant stands in the place of a user, and its own
// users are its members: they own sessions, and the tenant is charged for these.
//
// A payer may use up to a multiple of what is still free of a limit (Left). So the number
// of payers need not be known, and a payer that uses little always finds room. Payers are
// derived from the rest of the state and have no rows.
package quota

import (
	"cmp"
	"fmt"
	"math"
)

// shareFactor is the multiple of the free part of a limit that one payer may use: see Left. With
// a higher value less stays unused while there are few payers, but less is left for new
// ones.
const shareFactor = 4

// budgetShareFactor is the shareFactor of BudgetRoom. There every queue also has an allowance of its
// own, so less has to stay free.
const budgetShareFactor = 16

// Key identifies a payer. Client is 0 for a user. Member, if not 0, is a user of the tenant User.
type Key struct{ User, Client, Member uint64 }

// Payer has the counts of one user, or of one client of a user.
type Payer struct {
	Key
	// ID is the index of a user in the Book's list, from 1.
	ID     uint32
	uses   uint32
	parent *Payer // the user of a client, or the tenant of a member; nil for a user
	Counts
	// Retained counts retained messages, RetainedBytes is their size. A user's counts include those of its
	// clients. Long is how many extra messages are charged for long topics.
	Retained, RetainedBytes, Long uint64
}

// Counts say what sessions use.
type Counts struct {
	// Sessions is the number of durable sessions, Queued the number of their queue entries.
	Sessions, Queued uint32
	// Names is how many extra sessions are charged for long Client Identifiers.
	Names uint32
	// Heavy is how many extra entries are charged for long lists: see queue.Ref.Heavy.
	Heavy uint32
	// Noted is the memory of the topics that retained sends track, in bytes: see package live.
	Noted uint64
	// Exchanges counts unfinished QoS 2 messages of durable publishers.
	Exchanges uint32
	// Held is the memory of Wills and subscriptions, in bytes. Shared is this payer's part of
	// Topic Filters for which no single payer is charged; it is not in the total.
	Held, Shared uint64
}

// Book owns the payers of a shard. It has a payer as long as it is used: see Use.
type Book struct {
	payers map[Key]*Payer
	// users has the users by their ID. Sessions store the ID because it is smaller than a pointer. freeIDs
	// has the unused IDs.
	users   []*Payer
	freeIDs []uint32
	// total is the sum of all payers' Counts.
	total Counts
	// While suspended is set, deferred collects the changes of Queued, Heavy and Noted that Resume will
	// make.
	suspended bool
	deferred  []deferredChange
}

// deferredChange is a change of a payer's counts that waits for Resume.
type deferredChange struct {
	payer              *Payer
	more, heavy, noted int
}

// NewBook returns a Book without payers.
func NewBook() *Book { return &Book{payers: map[Key]*Payer{}, users: []*Payer{nil}} }

// Use returns a payer; it makes one if there is none. Call Leave when the payer is not
// needed any more.
func (b *Book) Use(k Key) *Payer {
	p := b.payers[k]
	if p == nil {
		p = &Payer{Key: k}
		b.payers[k] = p
		if k.Client|k.Member != 0 {
			p.parent = b.Use(Key{User: k.User})
		}
		switch last := len(b.freeIDs) - 1; {
		case k.Client != 0: // has no sessions, so it needs no ID
		case last >= 0:
			p.ID, b.freeIDs = b.freeIDs[last], b.freeIDs[:last]
			b.users[p.ID] = p
		default:
			p.ID = uint32(len(b.users))
			b.users = append(b.users, p)
		}
	}
	p.uses++
	return p
}

// Leave reverses one Use.
func (b *Book) Leave(p *Payer) {
	if p.uses--; p.uses > 0 {
		return
	}
	delete(b.payers, p.Key)
	if p.parent != nil {
		b.Leave(p.parent)
	}
	if p.ID != 0 {
		b.users[p.ID] = nil
		b.freeIDs = append(b.freeIDs, p.ID)
	}
}

// Holder returns the user or the member with an ID, nil for 0. Of a member's Counts, only Sessions is kept.
func (b *Book) Holder(id uint32) *Payer { return b.users[id] }

// At returns who is charged for the Holder of an ID.
func (b *Book) At(id uint32) *Payer { return b.users[id].Charged() }

// Charged returns the tenant of a member, and otherwise p, which may be nil.
func (p *Payer) Charged() *Payer {
	if p != nil && p.Member != 0 {
		return p.parent
	}
	return p
}

// UserOf returns the hash of the user with an ID, also if that is a member.
func (b *Book) UserOf(id uint32) uint64 { return cmp.Or(b.users[id].Member, b.users[id].User) }

// Users visits the hashes of all users and tenants, without members.
func (b *Book) Users(yield func(uint64) bool) {
	for _, p := range b.users {
		if p != nil && p.Member == 0 && !yield(p.User) {
			return
		}
	}
}

// Of returns a copy of a payer's counts, the zero Payer if there is none.
func (b *Book) Of(k Key) Payer {
	if p := b.payers[k]; p != nil {
		return *p
	}
	return Payer{}
}

// Total returns the sum of all payers' Counts.
func (b *Book) Total() Counts { return b.total }

// Hold adds more bytes, which may be negative, to the subscriptions and Wills of p.
func (b *Book) Hold(p *Payer, more int) {
	p.Held += uint64(more)
	b.total.Held += uint64(more)
}

// HoldCommon adds bytes, which may be negative, that no single payer is charged for.
func (b *Book) HoldCommon(more int) { b.total.Held += uint64(more) }

// CountSessions adds more to the durable sessions of a Holder, and names to Counts.Names. Both may be negative.
func (b *Book) CountSessions(p *Payer, more, names int) {
	if p.Member != 0 {
		p.Sessions += uint32(more)
		p = p.parent
	}
	p.Sessions += uint32(more)
	b.total.Sessions += uint32(more)
	p.Names += uint32(names)
	b.total.Names += uint32(names)
}

// Suspend defers CountQueued and CountNoted until Resume. Call it before a message is given to several
// sessions. The order of these sessions is not defined, and may differ between replicas. So the room
// that one session takes must not decide whether another one gets the message.
func (b *Book) Suspend() { b.suspended = true }

// Resume counts what has been queued since Suspend.
func (b *Book) Resume() {
	b.suspended = false
	for _, c := range b.deferred {
		b.CountQueued(c.payer, c.more, c.heavy)
		b.CountNoted(c.payer, c.noted)
	}
	clear(b.deferred)
	b.deferred = b.deferred[:0]
}

// CountQueued adds more to the queue entries of p, and heavy to Counts.Heavy. Both may be negative.
func (b *Book) CountQueued(p *Payer, more, heavy int) {
	if b.suspended {
		b.deferred = append(b.deferred, deferredChange{payer: p, more: more, heavy: heavy})
		return
	}
	p.Queued += uint32(more)
	b.total.Queued += uint32(more)
	p.Heavy += uint32(heavy)
	b.total.Heavy += uint32(heavy)
}

// CountNoted adds more bytes, which may be negative, to the topics that the retained sends of p track.
func (b *Book) CountNoted(p *Payer, more int) {
	if b.suspended {
		if more != 0 {
			b.deferred = append(b.deferred, deferredChange{payer: p, noted: more})
		}
		return
	}
	p.Noted += uint64(more)
	b.total.Noted += uint64(more)
}

// MayNote reports whether the retained sends of a user may track more topics.
func (b *Book) MayNote(bound uint64, p *Payer) bool {
	return Left(Free(bound, b.total.Noted), p.Noted) > 0
}

// CountExchanges adds more, which may be negative, to the unfinished QoS 2 messages that sessions of p
// have published.
func (b *Book) CountExchanges(p *Payer, more int) {
	p.Exchanges += uint32(more)
	b.total.Exchanges += uint32(more)
}

// MayExchange reports whether sessions of a user may have more unfinished QoS 2 messages.
func (b *Book) MayExchange(bound uint64, p *Payer) bool {
	return Left(Free(bound, uint64(b.total.Exchanges)), uint64(p.Exchanges)) > 0
}

// Move moves counts from one payer to another.
func Move(from, to *Payer, c Counts) {
	from.Held -= c.Held
	to.Held += c.Held
	from.Shared -= c.Shared
	to.Shared += c.Shared
	from.Sessions -= c.Sessions
	to.Sessions += c.Sessions
	from.Names -= c.Names
	to.Names += c.Names
	from.Queued -= c.Queued
	to.Queued += c.Queued
	from.Heavy -= c.Heavy
	to.Heavy += c.Heavy
	from.Noted -= c.Noted
	to.Noted += c.Noted
	from.Exchanges -= c.Exchanges
	to.Exchanges += c.Exchanges
}

// MayHold reports whether a user may have more bytes of subscriptions and Wills. shared says
// whether Counts.Shared counts.
func (b *Book) MayHold(bound, user uint64, more int, shared bool) bool {
	if more <= 0 {
		return true
	}
	free, p := Free(bound, b.total.Held), b.Of(Key{User: user})
	has := p.Held
	if shared {
		has += p.Shared
	}
	return uint64(more) <= free && Left(free, has) > 0
}

// QueueRoom returns how many more entries the queue of a session may get. The session has
// own entries and belongs to p. A user may use its share of what is free, and a session its
// share of what its user has left. The result is not above most. heavy says whether Counts.Heavy counts.
func (b *Book) QueueRoom(bound uint64, p *Payer, own int, most uint64, heavy bool) uint64 {
	// Each new entry reduces the free part, and with it the room of its user and of its
	// session.
	const each = 1 + shareFactor*(1+shareFactor)
	all, has := uint64(b.total.Queued), uint64(p.Queued)
	if heavy {
		all, has = all+uint64(b.total.Heavy), has+uint64(p.Heavy)
	}
	room := min(Left(Left(Free(bound, all), has), uint64(own)), each*most)
	return (room + each - 1) / each
}

// BudgetRoom is QueueRoom with a larger share: a single queue may take 93 % of bound. own includes the
// extra entries that the session is charged for.
func (b *Book) BudgetRoom(bound uint64, p *Payer, own int, most uint64) uint64 {
	return FairRoom(Free(bound, b.total.Entries()), p.Entries(), uint64(own), most)
}

// FairRoom returns how much of the free part of a budget a queue may still take, up to most. The queue has own, and all
// queues of its user have user.
func FairRoom(free, user, own, most uint64) uint64 {
	const each = 1 + budgetShareFactor*(1+budgetShareFactor)
	return (min(left(budgetShareFactor, left(budgetShareFactor, free, user), own), each*most) + each - 1) / each
}

// Entries returns how many queue entries are charged, including the extra ones in Heavy.
func (c Counts) Entries() uint64 { return uint64(c.Queued) + uint64(c.Heavy) }

// Charge adds retained messages, their bytes, and the extra charge for long topics to the counts of a
// client and its user. All may be negative.
func (p *Payer) Charge(messages, bytes, long int) {
	for ; p != nil; p = p.parent {
		p.Long += uint64(long)
		p.Retained += uint64(messages)
		p.RetainedBytes += uint64(bytes)
	}
}

// Level says how full a limit is for the user that holds most of it.
type Level struct {
	Bound, Used uint64
	// User holds Has of Used, and is refused after Room more.
	User, Has, Room uint64
}

// Crowded returns the Level of a limit of which some user can get less than another fifth. That begins at 60 % if one
// user holds all, and at 75 % with many. Only from 60 % on does it visit the users.
func (b *Book) Crowded(bound, used uint64, has func(*Payer) uint64) (l Level, isCrowded bool) {
	free := Free(bound, used)
	if used <= free || Left(free, used) >= bound { // Left saturates for a bound that is off
		return l, false
	}
	l = Level{Bound: bound, Used: used}
	for _, p := range b.users {
		if p != nil && p.Member == 0 && has(p) > l.Has {
			l.User, l.Has = p.User, has(p)
		}
	}
	left := Left(free, l.Has)
	l.Room = (left + shareFactor) / (shareFactor + 1) // what a user takes is no longer free
	return l, left < bound
}

// Free returns the free part of a limit.
func Free(bound, used uint64) uint64 { return bound - min(bound, used) }

// Left returns how much more of a limit a payer may use, if its present use is has. In total it may
// use up to shareFactor times the free part. A single payer gets four fifths of the limit, two get
// four ninths each, and so on.
func Left(free, has uint64) uint64 { return left(shareFactor, free, has) }

func left(share, free, has uint64) uint64 {
	most := share * min(free, math.MaxUint64/share)
	return most - min(most, has)
}

// Check returns an error if b differs from want, which was counted anew. Tests call it
// after each step.
func (b *Book) Check(want *Book) error {
	same := func(x, y *Payer) bool {
		return x.uses == y.uses && x.Counts == y.Counts && x.Retained == y.Retained && x.RetainedBytes == y.RetainedBytes && x.Long == y.Long
	}
	for k, p := range want.payers {
		if got := b.payers[k]; got == nil || !same(got, p) {
			return fmt.Errorf("payer %v has %+v, counted %+v", k, p, got)
		}
	}
	if len(b.payers) != len(want.payers) || b.total != want.total {
		return fmt.Errorf("%d payers have %+v, counted %d, %+v", len(want.payers), want.total, len(b.payers), b.total)
	}
	return nil
}
