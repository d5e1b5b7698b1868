package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ErrRecord is the error for bytes that are not a record.
var ErrRecord = errors.New("malformed record")

// Record is one message in a spool.
//
// It is encoded as varints for the length of the rest, Flag, At, WallUs, the number of Subscription Identifiers,
// each of them, and the length of From.Share; then From.Share and the Message. No record depends on another, so a block
// can be split between any two.
type Record struct {
	// Message has what was left of its Message Expiry Interval at At.
	Message *shoalpb.Message
	// At is the shard's clock when the record was added, and WallUs the leader's wall time, which may move back.
	At, WallUs uint64
	// Flag and From are those of the queue entry that the record becomes.
	Flag queue.Flag
	From *queue.Origin
}

// Size returns how many bytes r counts against the limit of a queue.
func (r *Record) Size() int { return queue.EntrySize(body.ContentBytes(r.Message), r.From, r.Flag) }

// Until returns when r expires on the shard's clock, or body.Never.
func (r *Record) Until() uint64 {
	if r.Message.ExpiryMs == nil {
		return body.Never
	}
	return r.At + min(*r.Message.ExpiryMs, body.Never-r.At)
}

// AppendTo appends the encoded record to b.
func (r *Record) AppendTo(b []byte) []byte {
	head := binary.AppendUvarint(make([]byte, 0, 128), uint64(r.Flag))
	head = binary.AppendUvarint(head, r.At)
	head = binary.AppendUvarint(head, r.WallUs)
	head = binary.AppendUvarint(head, uint64(len(r.From.List())))
	for _, id := range r.From.List() {
		head = binary.AppendUvarint(head, uint64(id))
	}
	head = protowire.AppendString(head, r.From.Text())

	size := r.Message.SizeVT()
	b = append(binary.AppendUvarint(b, uint64(len(head)+size)), head...)
	b = slices.Grow(b, size)[:len(b)+size]
	_, _ = r.Message.MarshalToSizedBufferVT(b[len(b)-size:]) // a Message has no field that can fail
	return b
}

// Decode returns the first record of data, and the bytes behind it. The record does not refer to data.
func Decode(data []byte) (r Record, rest []byte, err error) {
	return new(Decoder).Decode(data)
}

// Decoder decodes a series of records. Neighbours with equal origins share one queue.Origin.
type Decoder struct {
	from    *queue.Origin
	encoded []byte // of from
}

// Decode is like the function Decode.
func (d *Decoder) Decode(data []byte) (r Record, rest []byte, err error) {
	message, rest, ok := d.decodeHead(data, &r)
	r.Message = &shoalpb.Message{}
	if !ok || r.Message.UnmarshalVTUnsafe(bytes.Clone(message)) != nil {
		return Record{}, nil, ErrRecord
	}
	return r, rest, nil
}

// View is like Decode, but decodes the message into m, which then refers to data.
func (d *Decoder) View(data []byte, m *shoalpb.Message) (r Record, rest []byte, err error) {
	message, rest, ok := d.decodeHead(data, &r)
	m.Reset()
	if r.Message = m; !ok || m.UnmarshalVTUnsafe(message) != nil {
		return Record{}, nil, ErrRecord
	}
	return r, rest, nil
}

// Scan visits the records of data without copying them, until visit returns an error. Each is valid only during
// its visit.
func Scan(data []byte, visit func(*Record) error) error { return new(scanner).scan(data, visit) }

// scanner has the memory that Scan needs.
type scanner struct {
	Decoder
	record  Record
	message shoalpb.Message
}

func (s *scanner) scan(data []byte, visit func(*Record) error) (err error) {
	for n := 0; len(data) > 0; n++ {
		if s.record, data, err = s.View(data, &s.message); err == nil {
			err = visit(&s.record)
		}
		if err != nil {
			return fmt.Errorf("record %d: %w", n, err)
		}
	}
	return nil
}

// decodeHead decodes all of the first record but its message.
func (d *Decoder) decodeHead(data []byte, r *Record) (message, rest []byte, ok bool) {
	b, length := protowire.ConsumeBytes(data)
	ok = length > 0
	number := func(most uint64) uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 || v > most {
			ok = false
			return 0
		}
		b = b[n:]
		return v
	}
	r.Flag, r.At, r.WallUs = queue.Flag(number(math.MaxUint8)), number(math.MaxUint64), number(math.MaxUint64)
	if len(d.encoded) == 0 || !bytes.HasPrefix(b, d.encoded) {
		origin := b
		var ids []uint32
		for count := number(uint64(len(b))); count > 0 && ok; count-- {
			ids = append(ids, uint32(number(math.MaxUint32)))
		}
		share, n := protowire.ConsumeString(b)
		if !ok || n < 0 {
			return nil, nil, false
		}
		d.from, d.encoded = nil, append(d.encoded[:0], origin[:len(origin)-len(b)+n]...)
		if len(ids) > 0 || share != "" {
			d.from = &queue.Origin{IDs: ids, Share: share}
		}
		b = origin
	}
	if !ok {
		return nil, nil, false
	}
	r.From = d.from
	return b[len(d.encoded):], data[length:], true
}

// Split returns the first n records of data and the rest, without decoding them. n is at most records. front has at
// most size bytes, unless it is a single record. It ends before a record that is cut off.
func Split(data []byte, records, size int) (front, rest []byte, n int) {
	end := 0
	for ; n < records; n++ {
		_, length := protowire.ConsumeBytes(data[end:])
		if length < 0 || n > 0 && end+length > size {
			break
		}
		end += length
	}
	return data[:end:end], data[end:], n
}
