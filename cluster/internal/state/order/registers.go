package order

import (
	"errors"
	"iter"

	"github.com/shoalmq/shoal/broker/session"
)

// Registers knows the retained messages of a connection that are under way to their registers. A DurableQoS2 gets there on
// Outbox, and all others on Log. A message waits while its topic uses the other path.
//
// The holder may keep a note of type T for each such topic. The zero value is empty. The holder must serialise all calls.
type Registers[T any] struct {
	busy map[string]*writes[T]
	// undecided has the topics of messages that may still be in the outbox. The connection never learns when they
	// arrive, because it has closed or lost its session.
	undecided map[string]bool
}

// writes counts the messages of a topic that are under way.
type writes[T any] struct {
	viaOutbox bool
	count     int
	note      T
}

// Claim reports whether a message may now take this path to its register. If so, it resets the topic's note, and Release must
// follow when all targets of the message have answered.
func (r *Registers[T]) Claim(topic string, viaOutbox bool) bool {
	switch x := r.busy[topic]; {
	case x == nil:
		if r.busy == nil {
			r.busy = make(map[string]*writes[T])
		}
		r.busy[topic] = &writes[T]{viaOutbox: viaOutbox, count: 1}
	case x.viaOutbox != viaOutbox:
		return false
	default:
		*x = writes[T]{viaOutbox: viaOutbox, count: x.count + 1}
	}
	return true
}

// Release ends a Claim. err is the result of the message, if it has one.
func (r *Registers[T]) Release(topic string, err error) {
	x := r.busy[topic]
	if x == nil {
		return
	}
	if x.viaOutbox && IsGivenUp(err) {
		if r.undecided == nil {
			r.undecided = make(map[string]bool)
		}
		r.undecided[topic] = true
	}
	if x.count--; x.count > 0 {
		return
	}
	if delete(r.busy, topic); len(r.busy) == 0 {
		r.busy = nil // most devices retain one status, and an empty map would keep 250 bytes
	}
}

// IsGivenUp reports whether a message with this result may or may not arrive. Its connection then ends without an answer, and the
// client repeats it on the next one.
func IsGivenUp(err error) bool {
	return errors.Is(err, session.ErrUnavailable) || errors.Is(err, session.ErrClosed) || errors.Is(err, session.ErrNotOwner)
}

// IsUndecided reports whether no further message of a topic may go to its register, because an earlier one could replace it.
func (r *Registers[T]) IsUndecided(topic string) bool { return r.undecided[topic] }

// Len counts the topics that have a message under way.
func (r *Registers[T]) Len() int { return len(r.busy) }

// Note returns the note of a topic, or nil if the topic has no message under way.
func (r *Registers[T]) Note(topic string) *T {
	if x := r.busy[topic]; x != nil {
		return &x.note
	}
	return nil
}

// Notes yields all topics that have a message under way, in no particular order.
func (r *Registers[T]) Notes() iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		for topic, x := range r.busy {
			if !yield(topic, &x.note) {
				return
			}
		}
	}
}
