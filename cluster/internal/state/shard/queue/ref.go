package queue

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Ref is one entry of a queue. It takes 24 bytes.
type Ref struct {
	Body *body.Body // the message; nil once the entry is finished
	From *Origin    // nil if the entry has no Subscription Identifiers and is not for a Shared Subscription
	Flag Flag
	// Late is how many milliseconds after its body the entry was made, if a retained send has found the body in a cache.
	Late uint32
}

// An entry's size leaves out its Origin if that has at most FewIDs Subscription Identifiers, and at
// most FewPassed bytes of Client Identifiers that have passed the entry on. Longer lists count,
// because a client may have thousands of subscriptions that match the same message.
const (
	FewIDs    = 64
	FewPassed = 256
)

// size returns how many bytes r counts against the queue's limit.
func (r *Ref) size() int { return EntrySize(int(r.Body.Size), r.From, r.Flag) }

// EntrySize returns how many bytes an entry counts against the queue's limit, given the size of its message.
func EntrySize(message int, from *Origin, flag Flag) int {
	if flag&ManyIDs != 0 {
		return message + 4*len(from.List()) + from.passedBytes()
	}
	return message
}

// HeavyBytes is how many bytes of an Origin are charged as one extra entry, which takes as much
// memory. Unlike messages, Origins never leave memory.
const HeavyBytes = 64

// Heavy returns how many extra entries r is charged for, because it keeps a long list of Subscription
// Identifiers, or of members that have passed it on.
func (r *Ref) Heavy() int {
	if r.From == nil {
		return 0
	}
	return (4*len(r.From.IDs) + r.From.passedBytes()) / HeavyBytes
}

// Flag holds the QoS of delivery and six flags.
type Flag uint8

const (
	qosBits  Flag = 3
	Released Flag = 1 << 2 // PUBREC has come
	Retain   Flag = 1 << 3 // the RETAIN flag to send
	hasIDs   Flag = 1 << 4 // only in rows: identifiers follow
	isShared Flag = 1 << 5 // only in rows: the Shared Subscription follows
	ManyIDs  Flag = 1 << 6 // the entry's size includes its Origin: see IsLarge
	// Value: the entry is the retained message for a new subscription, so newer messages do not push it out.
	Value Flag = 1 << 7

	// Denied: the access rules did not allow the message when it was queued. In rows its bit is hasIDs.
	Denied Flag = 1 << 4
	// GivenUp: the message is counted as lost, and the entry stays only for its PUBREL. In rows its bit is isShared.
	GivenUp Flag = 1 << 5
	// These stand for Value, Denied and GivenUp in rows. Builds that do not know them ignore them, so they can read backups.
	rowValue   = 1 << 8
	rowDenied  = 1 << 9
	rowGivenUp = 1 << 10
)

// IsLight reports whether an entry has QoS 0 and the flag Value. That leaves out the QoS 0 messages of histories.
func (f Flag) IsLight() bool { return f&(qosBits|Value) == Value }

// appendTo encodes f with the flags that only rows have, and Ref.Late.
func (f Flag) appendTo(b []byte, ofRow Flag, late uint32) []byte {
	number := uint64(f&^(Value|Denied|GivenUp)|ofRow) | uint64(late)<<rowLateShift
	if f&Value != 0 {
		number |= rowValue
	}
	if f&Denied != 0 {
		number |= rowDenied
	}
	if f&GivenUp != 0 {
		number |= rowGivenUp
	}
	return binary.AppendUvarint(b, number)
}

// flagOf undoes appendTo.
func flagOf(number uint64) (f, ofRow Flag) {
	f, ofRow = Flag(number)&^(Value|hasIDs|isShared), Flag(number)&(hasIDs|isShared)
	if number&rowValue != 0 {
		f |= Value
	}
	if number&rowDenied != 0 {
		f |= Denied
	}
	if number&rowGivenUp != 0 {
		f |= GivenUp
	}
	return f, ofRow
}

// QoS returns the QoS of delivery.
func (f Flag) QoS() uint8 { return uint8(f & qosBits) }

// Origin says through which subscriptions a message came. It is shared by entries and never
// changed.
type Origin struct {
	IDs []uint32 // Subscription Identifiers
	// Share is the text of the pick if it was a Shared Subscription, else "": see PickText.
	Share string
}

// List returns the Subscription Identifiers.
func (o *Origin) List() []uint32 {
	if o == nil {
		return nil
	}
	return o.IDs
}

// IsShared reports whether an entry came through a Shared Subscription.
func (o *Origin) IsShared() bool { return o != nil && o.Share != "" }

// Text returns the text of the pick by which the member was chosen, "" for none.
func (o *Origin) Text() string {
	if o == nil {
		return ""
	}
	return o.Share
}

// ShareName returns the Shared Subscription through which an entry came, "" for none.
func (o *Origin) ShareName() string {
	share, _, _ := strings.Cut(o.Text(), passedSeparator)
	return share
}

// IsLarge reports whether an entry's size must include o: see FewIDs.
func (o *Origin) IsLarge() bool { return len(o.List()) > FewIDs || o.passedBytes() > FewPassed }

// passedBytes is the length of what an entry keeps about members that have passed it on. The name of the
// Shared Subscription is not counted: all its entries share it.
func (o *Origin) passedBytes() int { return len(o.Text()) - len(o.ShareName()) }

// WasPassed reports whether another member has passed the entry on.
func (o *Origin) WasPassed() bool { return o != nil && strings.Contains(o.Share, passedSeparator) }

// A member of a Shared Subscription may be picked for a message that its client may not
// receive: the ACL forbids the topic, or the packet is too large for the client. Then
// another member gets the message ([MQTT-3.1.2-25]). The Pick lists the members that have
// passed the message on, and the targets that have no other member. Each step adds one of
// them, so the search ends.
//
// Queues, rows and feeds keep the Pick of an entry as a text: the Shared Subscription, then
// each member that passed the entry on, with a U+0000 before it, which no MQTT string
// contains. The targets are not kept: a target without a member is found again at the next
// step. If the Pick has a RulesEdit, three U+0000 and that number follow.

const (
	passedSeparator = "\x00"
	editSeparator   = "\x00\x00\x00" // a member may be "", but never two in a row
)

const (
	// MaxPassed is how many members may pass on a message of a Shared Subscription before
	// it is dropped. Each of them costs a commit, and rules that forbid the topic to so
	// many members usually forbid it to all. It must not be higher than the number of
	// members that a shard compares for one message. Otherwise a shard could see only
	// members that have passed the message on, and take them for all. maxWithout is how
	// many targets without a member are listed. A cluster has fewer shards and nodes.
	MaxPassed  = 64
	maxWithout = 1024
)

// PickText returns the text for a pick.
func PickText(p *shoalpb.Pick) string {
	if len(p.Passed) == 0 {
		return p.Share
	}
	text := p.Share + passedSeparator + strings.Join(p.Passed, passedSeparator)
	if p.RulesEdit != 0 {
		text += editSeparator + strconv.FormatUint(p.RulesEdit, 10)
	}
	return text
}

// PickOf returns the pick for a text. It selects a single member.
func PickOf(text string) *shoalpb.Pick {
	share, passed, some := strings.Cut(text, passedSeparator)
	p := &shoalpb.Pick{Share: share, Only: true}
	if some {
		passed, edit, _ := strings.CutLast(passed, editSeparator)
		p.Passed = strings.Split(passed, passedSeparator)
		p.RulesEdit, _ = strconv.ParseUint(edit, 10, 64) // 0 if there is none
	}
	return p
}

// PassedBy returns the pick for another member than client. It returns nil if too many
// members have passed the message on: then nobody gets it.
func PassedBy(client string, p *shoalpb.Pick) *shoalpb.Pick {
	if len(p.Passed) >= MaxPassed {
		return nil
	}
	p = sharemove.Again(p)
	p.Passed = append(slices.Clip(p.Passed), client)
	return p
}

// Without returns the pick for another target than t, which has no member that may receive
// the message. It returns nil if too many targets have been excluded: then nobody gets it.
func Without(t *shoalpb.Target, p *shoalpb.Pick) *shoalpb.Pick {
	if len(p.Without) >= maxWithout {
		return nil
	}
	p = sharemove.Again(p)
	p.Without = append(slices.Clip(p.Without), t)
	return p
}
