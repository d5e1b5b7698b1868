package leader

import (
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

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
