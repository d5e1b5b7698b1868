package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	bolt "go.etcd.io/bbolt"

	"github.com/shoalmq/shoal/storage/durable"
)

// Rows is how a state machine saves itself: during a checkpoint, it puts and deletes the keys that have changed, and
// all changes become durable together. Rows is valid only during the call of the function that
// gets it, and only one goroutine may use it.
type Rows interface {
	// Put sets the value of a key of 1 byte to 16 KiB. It creates the bucket if necessary,
	// and does not keep key or value.
	Put(bucket string, key, value []byte) error
	// Delete removes a key. It is no error if the key does not exist.
	Delete(bucket string, key []byte) error
}

// stateTx is the transaction of a checkpoint. A large checkpoint has several: see split.
type stateTx struct {
	s     *StateFile
	file  *durable.File // the file of s, or a new one
	tx    *bolt.Tx
	limit int // how many bytes tx may change
	sum   uint64
	open  map[string]*stateBucket
	err   error  // the first error; after it sum is wrong
	buf   []byte // unused memory for rows; rows must not change until the commit
	used  int    // memory that the rows in tx take, in bytes

	spools spoolChanges
}

// stateBucket is one bucket of the caller. It holds the first row of each value, and the
// other rows of long values.
type stateBucket struct {
	name             string
	rows             *bolt.Bucket
	more             *bolt.Bucket // nil if there are no long values
	rowsCRC, moreCRC uint32       // checksums of the names of rows and more
}

func rowsBucket(name string) []byte { return append([]byte{'r'}, name...) }
func moreBucket(name string) []byte { return append([]byte{'m'}, name...) }

// findBucket returns nil if the bucket does not exist.
func findBucket(tx *bolt.Tx, name string) *stateBucket {
	rows := tx.Bucket(rowsBucket(name))
	if rows == nil {
		return nil
	}
	return newStateBucket(name, rows, tx.Bucket(moreBucket(name)))
}

func newStateBucket(name string, rows, more *bolt.Bucket) *stateBucket {
	return &stateBucket{
		name: name, rows: rows, more: more,
		rowsCRC: durable.Checksum(rowsBucket(name)), moreCRC: durable.Checksum(moreBucket(name)),
	}
}

// do runs one Put or Delete, unless an earlier one has failed.
func (t *stateTx) do(what string, fn func() error) error {
	if t.err == nil {
		err := t.file.Do(fn)
		if err == nil && t.changedBytes() > t.limit {
			err = t.file.Do(t.split)
		}
		if err != nil {
			t.err = fmt.Errorf("%s row: %w", what, err)
		}
	}
	return t.err
}

// changedBytes is about how many bytes tx will write. They are in memory until then.
func (t *stateTx) changedBytes() int {
	stats := t.tx.Stats()
	return t.used + int(stats.GetNodeCount())*durable.PageBytes
}

func (t *stateTx) Put(bucket string, key, value []byte) error {
	if len(key) == 0 || len(key) > maxKeyBytes {
		return fmt.Errorf("put row: key of %d bytes", len(key))
	}
	return t.do("put", func() error {
		b, err := t.bucket(bucket)
		if err != nil {
			return err
		}
		old, err := t.subtractRows(b, key)
		if err != nil {
			return err
		}
		return t.put(b, key, value, old)
	})
}

func (t *stateTx) Delete(bucket string, key []byte) error {
	return t.do("delete", func() error {
		b, err := t.bucket(bucket)
		if err != nil {
			return err
		}
		old, err := t.subtractRows(b, key)
		if err != nil || old == 0 {
			return err
		}
		if err := b.dropParts(key, 1, old); err != nil {
			return err
		}
		return b.rows.Delete(key)
	})
}

// bucket returns the caller's bucket, and creates it if necessary.
func (t *stateTx) bucket(name string) (*stateBucket, error) {
	if b := t.open[name]; b != nil {
		return b, nil
	}
	if name == "" {
		return nil, errors.New("bucket without a name")
	}
	rows, err := t.tx.CreateBucketIfNotExists(rowsBucket(name))
	if err != nil {
		return nil, err
	}
	rows.FillPercent = stateFill
	b := newStateBucket(name, rows, t.tx.Bucket(moreBucket(name)))
	t.open[name] = b
	return b, nil
}

// subtractRows subtracts the rows of a key from the sum. It returns the number of rows, 0 if the
// key does not exist.
func (t *stateTx) subtractRows(b *stateBucket, key []byte) (parts int, err error) {
	row := b.rows.Get(key)
	if row == nil {
		return 0, nil
	}
	size, _, err := b.firstRow(key, row)
	if err != nil {
		return 0, durable.BadDisk(t.file.Path, "%v", err)
	}
	parts = valueParts(size)
	t.sum -= uint64(durable.StoredCRC(row))
	for i := 1; i < parts; i++ {
		more := b.part(key, i)
		if more == nil {
			return 0, durable.BadDisk(t.file.Path, "bucket %s, key %x: part %d is missing", b.name, key, i)
		}
		t.sum -= uint64(durable.StoredCRC(more))
	}
	return parts, nil
}

// valueParts is the number of rows of a value of n bytes.
func valueParts(n uint64) int {
	return max(1, int((n+rowBytes-1)/rowBytes))
}

func partKey(key []byte, part int) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(key), uint32(part))
}

func (b *stateBucket) part(key []byte, part int) []byte {
	if b.more == nil {
		return nil
	}
	return b.more.Get(partKey(key, part))
}

// dropParts deletes the rows of a key whose part numbers are in [from, to).
func (b *stateBucket) dropParts(key []byte, from, to int) error {
	for i := from; i < to; i++ {
		if err := b.more.Delete(partKey(key, i)); err != nil {
			return err
		}
	}
	return nil
}

// put writes the rows of a value. old is the number of rows that the key had before; put deletes
// those that are no longer needed.
func (t *stateTx) put(b *stateBucket, key, value []byte, old int) error {
	size := uint64(len(value))
	n := min(len(value), rowBytes)
	row := t.alloc(durable.CRCBytes + binary.MaxVarintLen64 + n)
	row = binary.AppendUvarint(row[:durable.CRCBytes], size)
	row = append(row, value[:n]...)
	t.sum += uint64(durable.SealRow(b.rowsCRC, key, row))
	if err := b.rows.Put(key, row); err != nil {
		return err
	}
	parts := valueParts(size)
	if parts > 1 && b.more == nil {
		more, err := t.tx.CreateBucketIfNotExists(moreBucket(b.name))
		if err != nil {
			return err
		}
		b.more = more
	}
	for i := 1; i < parts; i++ {
		value = value[n:]
		n = min(len(value), rowBytes)
		row := append(t.alloc(durable.CRCBytes + n)[:durable.CRCBytes], value[:n]...)
		k := partKey(key, i)
		t.sum += uint64(durable.SealRow(b.moreCRC, k, row))
		b.more.FillPercent = stateFill
		if err := b.more.Put(k, row); err != nil {
			return err
		}
	}
	return b.dropParts(key, parts, old)
}

// alloc returns n bytes of memory that stay unchanged until the transaction ends.
func (t *stateTx) alloc(n int) []byte {
	const block = 64 << 10
	if len(t.buf) < n {
		t.buf = make([]byte, max(block, n))
	}
	t.used += n + rowOverhead
	b := t.buf[:n:n]
	t.buf = t.buf[n:]
	return b
}

// firstRow checks the first row of a key. It returns the length of the whole value, and the data
// in this row, which aliases row.
func (b *stateBucket) firstRow(key, row []byte) (size uint64, data []byte, err error) {
	payload, ok := durable.OpenRow(b.rowsCRC, key, row)
	if !ok {
		return 0, nil, fmt.Errorf("bucket %s, key %x: CRC does not match", b.name, key)
	}
	size, n := binary.Uvarint(payload)
	if n <= 0 || uint64(len(payload)-n) != min(size, rowBytes) {
		return 0, nil, fmt.Errorf("bucket %s, key %x: %d bytes in the first row", b.name, key, len(payload))
	}
	return size, payload[n:], nil
}

// appendValue appends the value of a key to dst. row is the first row of the key.
func (b *stateBucket) appendValue(dst, key, row []byte) ([]byte, error) {
	size, data, err := b.firstRow(key, row)
	if err != nil {
		return nil, err
	}
	dst = append(dst, data...)
	for i := 1; i < valueParts(size); i++ {
		k := partKey(key, i)
		data, ok := durable.OpenRow(b.moreCRC, k, b.part(key, i))
		if !ok || uint64(len(data)) != min(rowBytes, size-uint64(i)*rowBytes) {
			return nil, fmt.Errorf("bucket %s, key %x: part %d is damaged", b.name, key, i)
		}
		dst = append(dst, data...)
	}
	return dst, nil
}
