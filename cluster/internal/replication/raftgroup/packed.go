package raftgroup

import (
	"fmt"

	"github.com/klauspost/compress/zstd"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file unpacks the blocks of a backup, which are compressed in the log, before a machine sees them.

// MaxPackedBytes is the most that a PackedTail may have when it is unpacked. A block with a larger message travels as a LoadTail.
const MaxPackedBytes = 1 << 20

// DecodeEntry returns an entry of a log as its machine applies it.
func DecodeEntry(d *shoalpb.Decoder, data []byte) (*shoalpb.Entry, error) {
	e, err := d.Entry(data)
	for i := 0; err == nil && i < len(e.Proposals); i++ {
		err = UnpackLoad(e.Proposals[i].Load)
	}
	return e, err
}

// UnpackLoad replaces the PackedTail of l, if it has one, by a LoadTail. l may be nil.
func UnpackLoad(l *shoalpb.Load) error {
	p := l.GetPackedTail()
	if p == nil {
		return nil
	}
	if name := shoalpb.FindUnknown(p); name != "" {
		return fmt.Errorf("%s holds a field of a newer build", name)
	}
	t, _, err := UnpackTail(p, MaxPackedBytes)
	if err != nil {
		return fmt.Errorf("unpack a block of a backup: %w", err)
	}
	l.Tails, l.PackedTail = append(l.Tails, t), nil
	return nil
}

// UnpackTail returns the records as they are to be loaded, and their encoded size. They all share their memory.
func UnpackTail(p *shoalpb.PackedTail, maxBytes uint64) (t *shoalpb.LoadTail, size int, err error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBytes))
	if err != nil {
		return nil, 0, err
	}
	defer decoder.Close()
	data, err := decoder.DecodeAll(p.Data, nil)
	if err == nil {
		t, err = shoalpb.DecodeTail(data)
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
