package delivery

import (
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Output is the buffer of the packets that wait to be written to the client, as transport.Conn has it.
type Output interface {
	// Output returns the buffer to append to, and SetOutput takes it back.
	Output() []byte
	SetOutput(b []byte) (appended int)
	// AppendPayload appends a large payload as a reference to its copy in the table.
	AppendPayload(table *payloads.Table, payload []byte)
	// Pending returns how many bytes wait.
	Pending() int
}

// Permissions is the part of access.Permissions that concerns deliveries.
type Permissions interface {
	Receive(topic string) bool
	Subscribe(filter string, qos packet.QoS, shared bool) bool
}

// Wire has what decides whether a packet may be put into the output now.
type Wire struct {
	Out            Output
	Payloads       *payloads.Table
	Permissions    Permissions      // nil allows everything
	Namespace      *topic.Namespace // nil unless the client is a tenant's
	MaxOutputBytes int
	MaxPacketBytes uint32 // the client's Maximum Packet Size, 0 for none
	Version        packet.Version
	// Serving: CONNACK is in the output, and the connection has not ended.
	Serving bool
	// Gated: it is uncertain whether the client still has access, so deliveries wait.
	Gated bool
	// ShortOfMemory: the node drops QoS 0 messages that would have to wait.
	ShortOfMemory bool
	// Watched: somebody watches live events, which name the message of each acknowledgement.
	Watched bool
	Burst   Burst
}

// Burst says how much may wait beyond the usual limits for a client that keeps up. The zero value allows nothing.
type Burst struct {
	Bytes int
	// A burst ends when the client has made no progress for Patience. Stuck is for how long it has read nothing
	// although output waits.
	Patience, Stuck time.Duration
	// HasMemory: the node has memory for bursts. IsScarce: it has less than half of it left, or none.
	HasMemory, IsScarce bool
	// OutputGrows: MaxOutputBytes is a default, which a burst may exceed.
	OutputGrows bool
	// Tracked: the holder samples the backlog already, so Ready.Backlog is not needed.
	Tracked bool
}

// Client has what is fixed when the client connects.
type Client struct {
	ID          string
	ConnectedAt time.Duration
	// SentHi and RestoredSeq are those of session.Opened.
	SentHi, RestoredSeq uint64
	// The limits of a transient session's queue. MessagesUnset and BytesUnset say which of them are only defaults.
	MaxQueuedMessages, MaxQueuedBytes int
	Policy                            shoalpb.QueuePolicy
	MessagesUnset, BytesUnset         bool
	// ShardQueue has the limits of a durable session's queue, and is nil if it has none of its own.
	ShardQueue *shoalpb.QueueLimits
	// InitialWindow is the window that any client can get, and MaxWindow the limit. WindowRequested says that the
	// client has named a Receive Maximum. With WindowBeginsSmall the first window is below InitialWindow.
	InitialWindow, MaxWindow           uint16
	WindowRequested, WindowBeginsSmall bool
	Durable                            bool
}

// Env has all that a Turn knows of the world outside its Sender.
type Env struct {
	Wire
	Client Client
	// Now is the time since any fixed moment. All times of this package are on that clock.
	Now time.Duration
	// Subscribing: a SUBSCRIBE is unanswered. HasSubscribed: one has been answered.
	Subscribing, HasSubscribed bool
	// ResumedAt is when a resumed session got CONNACK or its latest SUBACK. It is 0 once the client has published, or
	// ResumePatience has passed since then without Subscribing. See early.go.
	ResumedAt time.Duration
	// ReadsHistory: the holder wants Ready.HistoryRoom.
	ReadsHistory bool
	// Traced: the holder wants a Note also for each message of QoS 0, as it does with Watched.
	Traced bool
	// ExpiresRepeats: a message of QoS 1 that an earlier connection has sent may expire too.
	ExpiresRepeats bool
}

// mayReceive reports whether the client may receive a message. It is called before every
// delivery: live, queued, shared or retained.
func (w *Wire) mayReceive(m *shoalpb.Message) bool {
	return w.Permissions == nil || w.Permissions.Receive(m.Topic) && w.mayReadHistoryOf(m)
}

// mayReadHistoryOf reports whether the client may read the history from which a message comes. That holds for a message
// from none. There must be Permissions.
func (w *Wire) mayReadHistoryOf(m *shoalpb.Message) bool {
	return !isReadByClient(m) || w.Permissions.Receive(history.Topic(m.History.Name))
}

// isReadByClient reports whether a message comes from a history because the client has asked for it, and not an operator.
func isReadByClient(m *shoalpb.Message) bool { return m.History != nil && !m.History.Replayed }

// isTooLarge reports whether a packet of this size is too large for the client. Size 0 stands
// for a packet that cannot be encoded ([MQTT-3.1.2-24]).
func (w *Wire) isTooLarge(size int) bool {
	return size == 0 || w.MaxPacketBytes > 0 && uint32(size) > w.MaxPacketBytes
}

func (w *Wire) isFull() bool { return w.Out.Pending() >= w.MaxOutputBytes }

// checkRoom returns why a PUBLISH of QoS 0 does not fit into the output, or NotDropped if it fits.
func (w *Wire) checkRoom(size int) Reason {
	switch pending := w.Out.Pending(); {
	case pending == 0:
	case pending+size > w.MaxOutputBytes:
		if !w.takesBurst(size) {
			return OutputFull
		}
	case w.ShortOfMemory:
		return NoMemory
	}
	return NotDropped
}

// takesBurst reports whether a packet may be added to an output that is above MaxOutputBytes.
// A client that keeps reading is not slow, even if many messages come at once.
func (w *Wire) takesBurst(size int) bool {
	b := &w.Burst
	return b.OutputGrows && b.HasMemory && w.Out.Pending()+size <= b.Bytes && b.Stuck < b.Patience
}
