package outbound

import (
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Command is one command from this process to a group, or several that are sent together. Once it is
// queued, it belongs to the group's source.
type Command struct {
	// Data is an encoded Command. It may be shared by several sources.
	Data []byte
	// Several, if not 0, is the number of commands in Data, which are then encoded as the field
	// Batch.commands. They have one answer, which is an error if one of them fails.
	Several int
	// Encode, if set, returns the data when a batch takes the command.
	Encode func() []byte
	// Message, if set, is published to all durable subscribers of the group that match by
	// themselves. It takes the place of Data, and must not change until Done is called. It is
	// encoded in the batch and nowhere else.
	Message *shoalpb.Message
	// Owned: a connection waits for the answer, so the command fails after leader.AwayTimeout if it
	// has no number by then. Other control commands are never dropped.
	Owned bool
	Haste Haste
	// Slot is 1 plus the slot of the command's session, or 0 if it concerns no session. The command goes
	// to the shard that has the slot.
	Slot uint16
	// Keep: AwayTimeout does not end the command once it has a number, because its answer is
	// needed even if it comes late.
	Keep bool
	// Optional: the Message is only for subscriptions with QoS 0, so the leader may find that nobody gets it.
	Optional bool
	// paced: it has the Haste Joined, and waits for the group's next beat if that is busy: see package batching.
	paced bool
	// queue is the one that a publish was added to, nil for other commands.
	queue *CommandQueue
	// n is its number, or that of the last of several, 0 until it is in a batch.
	n uint64
	// Queued is when the command was queued; AwayTimeout counts from then.
	Queued time.Time
	// Rest is how long the client of a publish had let pass since it last got an answer or a message.
	Rest time.Duration
	// Held is how long the command has waited for its round. It is set before Done is called.
	Held time.Duration
	// Late, if set, is called once if a command has a number but no answer after AwayTimeout.
	Late func()
	// Done is called once, without locks: with the answer (nil means done), or with an error
	// if the command was dropped or timed out. After a timeout the command may still be
	// applied; Done is not called again.
	Done func(n uint64, a *shoalpb.Answer, err error)
}

// Haste says when a command leaves. Each entry of a group's log costs much more than a command in
// it, so commands that can wait share one.
type Haste uint8

const (
	// Now: at once.
	Now Haste = iota
	// Joined: when the group has answered what it got before.
	Joined
	// Lazy: with the next command that is not lazy, or after lazyTime, because nobody waits for
	// the effect. Commands that wait for a round are lazy until it begins: see backlog.join.
	Lazy
)

// LazyIf returns Lazy if lazy is set, else Now.
func LazyIf(lazy bool) Haste {
	if lazy {
		return Lazy
	}
	return Now
}

// Paced makes c the command of a client that does not wait for the answer in order to send more, and returns it.
func (c *Command) Paced() *Command {
	c.Haste, c.paced = Joined, true
	return c
}

// size is the size of the encoded command, if that is known already.
func (c *Command) size() int {
	if c.Message != nil {
		return shoalpb.SizePublish(c.Message)
	}
	return len(c.Data)
}

// count returns how many commands c stands for.
func (c *Command) count() int { return max(c.Several, 1) }

func (c *Command) finish(a *shoalpb.Answer, err error) {
	if done := c.Done; done != nil {
		c.Done = nil
		lockorder.NoneHeld("a done function")
		done(c.n, a, err)
	}
}

// EncodeCommand returns the value for Command.Data.
func EncodeCommand(c *shoalpb.Command) []byte {
	data, err := c.MarshalVT()
	if err != nil {
		panic("encode command: " + err.Error()) // cannot fail: no required fields
	}
	return data
}

// AnswerError returns the session package's error for an answer, nil if the command succeeded.
func AnswerError(a *shoalpb.Answer) error {
	switch a.GetCode() {
	case shoalpb.Code_CODE_DONE, shoalpb.Code_CODE_KNOWN, shoalpb.Code_CODE_PENDING:
		return nil
	case shoalpb.Code_CODE_NOT_OWNER:
		return session.ErrNotOwner
	case shoalpb.Code_CODE_ID_IN_USE:
		return session.ErrIDInUse
	case shoalpb.Code_CODE_NO_ROOM:
		return session.ErrOverfull
	case shoalpb.Code_CODE_QUEUE_FULL:
		return session.ErrQueueFull
	case shoalpb.Code_CODE_RETAIN_FULL:
		return session.ErrRetainFull
	case shoalpb.Code_CODE_OTHER_PAYER:
		return session.ErrOtherPayer
	default:
		return session.ErrQuota
	}
}
