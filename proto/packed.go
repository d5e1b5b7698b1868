package shoalpb

import (
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
)

const (
	// MaxPackedBytes is the most that a PackedTail may have when it is unpacked. A block with a larger message travels as a LoadTail.
	MaxPackedBytes = 1 << 20

	// minRecordBytes is less than any LoadRecord takes. It bounds the memory for the records of a block.
	minRecordBytes = 8
	fieldRecords   = 3
)

var errRecords = errors.New("its records are too short")

// Unpack replaces the PackedTail of l, if it has one, by a LoadTail. l may be nil.
func (l *Load) Unpack() error {
	p := l.GetPackedTail()
	if p == nil {
		return nil
	}
	if name := p.findUnknown(); name != "" {
		return fmt.Errorf("%s holds a field of a newer build", name)
	}
	t, _, err := p.Unpack(MaxPackedBytes)
	if err != nil {
		return fmt.Errorf("unpack a block of a backup: %w", err)
	}
	l.Tails, l.PackedTail = append(l.Tails, t), nil
	return nil
}

// Unpack returns the records as they are to be loaded, and their encoded size. They all share their memory.
func (p *PackedTail) Unpack(maxBytes uint64) (t *LoadTail, size int, err error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBytes))
	if err != nil {
		return nil, 0, err
	}
	defer decoder.Close()
	data, err := decoder.DecodeAll(p.Data, nil)
	if err == nil {
		t, err = decodeTail(data)
	}
	if err != nil {
		return nil, 0, err
	}
	for _, r := range t.Records {
		m := r.Message
		if m.ExpiryMs != nil { // the shard counts those that have expired
			*m.ExpiryMs -= min(*m.ExpiryMs, p.PassedMs)
		}
		if m.ReceivedUs == 0 { // or it would lose its time when it leaves the tail
			m.ReceivedUs = 1000 * r.WallMs
		}
	}
	return t, len(data), nil
}

// decodeTail is LoadTail.UnmarshalVT with a few allocations for all records, which alias data. Each record has a Message.
func decodeTail(data []byte) (*LoadTail, error) {
	t, count := &LoadTail{}, 0
	for rest := data; len(rest) > 0; {
		number, content, next, err := cutField(rest)
		if err == nil && number == fieldRecords && content != nil {
			count++
		} else if err == nil {
			err = t.UnmarshalVT(rest[:len(rest)-len(next)])
		}
		if err != nil {
			return nil, err
		}
		rest = next
	}
	if count > len(data)/minRecordBytes {
		return nil, errRecords
	}
	records, messages := make([]LoadRecord, count), make([]Message, count)
	t.Records = make([]*LoadRecord, 0, count)
	for len(t.Records) < count {
		number, content, rest, _ := cutField(data)
		if data = rest; number != fieldRecords || content == nil {
			continue
		}
		r := &records[len(t.Records)]
		r.Message = &messages[len(t.Records)]
		if err := r.UnmarshalVTUnsafe(content); err != nil {
			return nil, err
		}
		t.Records = append(t.Records, r)
	}
	return t, nil
}
