// Package due is a shard's list of the messages that it has to publish itself: Wills whose time has come, and messages
// of Shared Subscriptions whose member is gone. A shard does not know who subscribes in the rest of the cluster. So its
// leader looks that up for each such message, and proposes a Dispatch with the targets.
package due

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Message is a message that is due.
type Message struct {
	ID   uint64
	Body *body.Body
	// Client and Conn name the connection that left the Will; otherwise Conn is 0 unless Seq is set.
	// The Will waits while that connection is a former owner: a DISCONNECT that discards it
	// may still be on the way ([MQTT-3.1.2-10]), and so may messages that the client
	// published before.
	Client string
	Conn   uint64
	// Login is that of a Will, or nil.
	Login *shoalpb.Login
	// Pick, if not nil, names the Shared Subscription that alone gets the message.
	Pick *shoalpb.Pick
	// Seq is not 0 for a message with a Pick that is in doubt: the connection Conn may have sent it as this
	// entry. It must not be dispatched.
	Seq uint64
	statefile.Tracked
}

// List owns the due messages. Numbers are never reused, so a late Dispatch finds nothing. A
// Will is pinned in memory while it is in the list, because apply needs its contents for
// the Dispatch.
type List struct {
	file    *statefile.File
	bodies  *body.Store
	next    uint64     // number of the next one
	first   uint64     // number of list[0]
	list    []*Message // nil where one was removed, but not at the ends
	count   int
	wills   map[willKey]*Message
	inDoubt map[willKey][]*Message
}

// willKey names the Will of a connection. Connections of different clients may have the same number, if
// their sessions come from different shards.
type willKey struct {
	client string
	conn   uint64
}

// NewList returns an empty List.
func NewList(file *statefile.File, bodies *body.Store) *List {
	return &List{file: file, bodies: bodies, next: 1, first: 1, wills: map[willKey]*Message{}, inDoubt: map[willKey][]*Message{}}
}

// Add numbers m and adds it to the list. The list takes over the caller's reference to
// m.Body.
func (l *List) Add(m *Message) {
	m.ID = l.next
	l.next++
	l.insert(m)
	l.file.Touch(m)
}

// insert adds m to the list. Its number must be the highest.
func (l *List) insert(m *Message) {
	if len(l.list) == 0 {
		l.first = m.ID
	}
	for l.first+uint64(len(l.list)) < m.ID {
		l.list = append(l.list, nil)
	}
	l.list = append(l.list, m)
	l.count++
	if key := (willKey{m.Client, m.Conn}); m.Seq != 0 {
		l.inDoubt[key] = append(l.inDoubt[key], m)
	} else if m.Conn != 0 {
		l.wills[key] = m
	}
	if m.Pick == nil {
		l.bodies.Pin(m.Body)
	}
}

// Find returns the message with a number, or nil.
func (l *List) Find(id uint64) *Message {
	if id < l.first || id-l.first >= uint64(len(l.list)) {
		return nil
	}
	return l.list[id-l.first]
}

// Remove removes m from the list. The caller takes over the reference to m.Body.
func (l *List) Remove(m *Message) {
	l.file.Forget(m)
	l.list[m.ID-l.first] = nil
	l.count--
	if m.Seq == 0 {
		delete(l.wills, willKey{m.Client, m.Conn})
	}
	for len(l.list) > 0 && l.list[0] == nil {
		l.list = l.list[1:]
		l.first++
	}
	for len(l.list) > 0 && l.list[len(l.list)-1] == nil {
		l.list = l.list[:len(l.list)-1]
	}
	if m.Pick == nil {
		l.bodies.Unpin(m.Body)
	}
}

// Will returns the due Will of a client's connection, or nil.
func (l *List) Will(client string, conn uint64) *Message { return l.wills[willKey{client, conn}] }

// TakeInDoubt removes the messages that a client's connection may have sent, and returns them, the oldest first. The
// caller takes over the references to their bodies.
func (l *List) TakeInDoubt(client string, conn uint64) []*Message {
	list := l.inDoubt[willKey{client, conn}]
	delete(l.inDoubt, willKey{client, conn})
	for _, m := range list {
		l.Remove(m)
	}
	return list
}

// All visits the messages, the oldest first.
func (l *List) All(yield func(*Message) bool) {
	for _, m := range l.list {
		if m != nil && !yield(m) {
			return
		}
	}
}

// Next returns the number that the next message will get.
func (l *List) Next() uint64 { return l.next }

// Len returns how many messages are due.
func (l *List) Len() int { return l.count }

// Key implements statefile.Object.
func (m *Message) Key() (bucket, name string, number uint64) {
	return statefile.BucketDue, string(statefile.NumberKey(m.ID)), 0
}

// Row implements statefile.Object.
func (m *Message) Row(enc statefile.Encoder) []byte {
	enc.Use(m.Body)
	return statefile.Encode(&shoalpb.DueRow{Body: m.Body.Seq, Client: m.Client, Conn: m.Conn, Pick: m.Pick, Login: m.Login, Seq: m.Seq})
}

// Restore begins to restore the list; next is what Next returned when the file was written.
// RestoreRow must follow for each message.
func (l *List) Restore(next uint64) { l.next = next }

// RestoreRow restores one message.
func (l *List) RestoreRow(k, v []byte, bodies *body.Restorer) error {
	row := &shoalpb.DueRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	name, err := statefile.NameOf(k, "")
	if err != nil {
		return err
	}
	id, ok := statefile.NumberOf([]byte(name))
	if !ok || id >= l.next {
		return fmt.Errorf("due message %x has an invalid number; the next free one is %d: %w", k, l.next, statefile.ErrCorrupt)
	}
	m := &Message{ID: id, Client: row.Client, Conn: row.Conn, Pick: row.Pick, Login: row.Login, Seq: row.Seq}
	if m.Body = bodies.Use(row.Body); m.Body == nil {
		return statefile.MissingBody(row.Body)
	}
	l.insert(m)
	return nil
}
