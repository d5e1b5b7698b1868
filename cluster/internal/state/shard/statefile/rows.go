package statefile

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ErrCorrupt is the error for rows that contradict each other. Their checksums were right,
// so the program that wrote them has a bug.
var ErrCorrupt = errors.New("state file is inconsistent")

// Buckets of the state file and their keys:
//
//	shard.meta      metaKey: everything small
//	shard.bodies    body number, see NumberKey
//	shard.sessions  Client Identifier, see RowKey
//	shard.queues    number and Client Identifier, see RowKey
//	shard.filters   Topic Filter, see RowKey
//	shard.retained  Topic Name, see RowKey
//	shard.outbox    target and number: see package outbox
//	shard.due       number, 8 bytes big-endian, as a name for RowKey
//	shard.cached    body number and an empty name, see RowKey
const (
	BucketMeta     = "shard.meta"
	BucketBodies   = "shard.bodies"
	BucketSessions = "shard.sessions"
	BucketQueues   = "shard.queues"
	BucketFilters  = "shard.filters"
	BucketOutbox   = "shard.outbox"
	BucketRetained = "shard.retained"
	BucketDue      = "shard.due"
	BucketCached   = "shard.cached"
)

var metaKey = []byte("meta")

// maxNameKey is the longest name that is stored as a key in the state file. A page of the
// B+tree should hold several keys.
const maxNameKey = 512

// The first byte of a nameKey says what follows.
const (
	keyIsName = 0
	keyIsHash = 1
)

// nameKey returns the key for a name that comes from a client: the name itself, or its hash
// if it is long. Clients may send names of 64 KiB, but keys of a B+tree must be short.
func nameKey(name string) []byte {
	if len(name) > maxNameKey {
		h := sha256.Sum256([]byte(name))
		return append([]byte{keyIsHash}, h[:]...)
	}
	return append([]byte{keyIsName}, name...)
}

// NameOf returns the name of a row: from its key, or from inside the row if the key is a
// hash.
func NameOf(key []byte, inside string) (string, error) {
	switch {
	case len(key) > 0 && key[0] == keyIsName && inside == "":
		return string(key[1:]), nil
	case len(key) > 0 && key[0] == keyIsHash && string(nameKey(inside)) == string(key):
		return inside, nil
	}
	return "", fmt.Errorf("key %x does not match the name in its row: %w", key, ErrCorrupt)
}

// NameInside returns the name as it must be stored inside the row: "" if the key contains
// it.
func NameInside(name string) string {
	if len(name) > maxNameKey {
		return name
	}
	return ""
}

// RowKey returns the key of a row with a name from a client and a number; 0 means no
// number. The number comes first, so that rows that are written together are next to each
// other.
func RowKey(name string, number uint64) []byte {
	if number == 0 {
		return nameKey(name)
	}
	return append(NumberKey(number), nameKey(name)...)
}

// NumberKey returns the key of a row that has only a number.
func NumberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// NumberOf returns the number in a key from NumberKey.
func NumberOf(k []byte) (n uint64, ok bool) {
	if len(k) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(k), true
}

// MissingBody returns the error for a row that refers to a missing body.
func MissingBody(seq uint64) error {
	return fmt.Errorf("message body %d is missing: %w", seq, ErrCorrupt)
}

// Encode marshals a row. It panics on an error: rows are made from valid state, so that
// would be a bug.
func Encode(row interface{ MarshalVT() ([]byte, error) }) []byte {
	b, err := row.MarshalVT()
	if err != nil {
		panic(fmt.Sprintf("shard: encode row: %v", err))
	}
	return b
}

// Decode decodes a row. It returns an error if the row has fields that this build does not
// know.
func Decode(v []byte, row interface {
	proto.Message
	UnmarshalVT([]byte) error
}) error {
	if err := row.UnmarshalVT(v); err != nil {
		return fmt.Errorf("decode row: %w", err)
	}
	return stream.CheckKnown(row)
}

// DecodeBody decodes the row of a body. It returns the message as it was stored, and the
// shard's clock at that time.
func DecodeBody(v []byte) (message *shoalpb.Message, at uint64, err error) {
	row := &shoalpb.BodyRow{}
	if err := Decode(v, row); err != nil {
		return nil, 0, err
	}
	if row.Message == nil {
		return nil, 0, fmt.Errorf("a body row has no message: %w", ErrCorrupt)
	}
	return row.Message, row.AtMs, nil
}
