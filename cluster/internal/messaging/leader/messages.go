package leader

import (
	"hash/fnv"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// MessageBytes is the approximate size of m on the wire and in memory.
func MessageBytes(m *shoalpb.Message) int {
	return len(m.GetTopic()) + len(m.GetPayload()) + len(m.GetProperties()) + 64
}

// volatileBytes is the approximate size of a delivery. It counts the identifiers, because a client may
// have a thousand subscriptions that match the same message.
func volatileBytes(v *shard.Volatile) int {
	return MessageBytes(v.Message) + len(v.Share) + 4*len(v.Identifiers)
}

// MessageHash distinguishes a repeat of a QoS 2 PUBLISH from another message.
func MessageHash(m *shoalpb.Message) uint64 {
	h := fnv.New64a()
	h.Write([]byte(m.Topic))
	h.Write([]byte{0})
	h.Write(m.Payload)
	return h.Sum64()
}
