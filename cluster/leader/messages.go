package leader

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// MessageBytes is the approximate size of m on the wire and in memory.
func MessageBytes(m *shoalpb.Message) int {
	return len(m.GetTopic()) + len(m.GetPayload()) + len(m.GetProperties()) + 64
}

// volatileBytes is the same of a delivery. A client may have a thousand subscriptions that match the same message.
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

// storedMessage is a message from the state file; at is the time on the shard's clock when it
// was stored.
type storedMessage struct {
	*shoalpb.Message
	at uint64
}

// load reads messages that are no longer in memory, in one transaction of the state file. If a
// message is missing in the result, it was deleted, and so was every reference to it: the
// caller has to read the machine again.
func (l *core) load(numbers []uint64) map[uint64]storedMessage {
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)
	var bucket string
	keys := make([][]byte, len(numbers))
	for i, number := range numbers {
		bucket, keys[i] = shard.BodyRow(number)
	}
	found := make(map[uint64]storedMessage, len(numbers))
	err := l.g.State().ReadAll(bucket, keys, func(i int, value []byte) error {
		m, at, err := shard.DecodeBody(value)
		if err == nil {
			found[numbers[i]] = storedMessage{m, at}
		}
		return err
	})
	if err != nil && !errors.Is(err, storage.ErrClosed) {
		l.c.Fatal(fmt.Errorf("read messages of %s: %w", l.g.Name(), err))
	}
	l.g.Read(func(s *Machine) { s.loaded.Add(uint64(len(found))) })
	return found
}
