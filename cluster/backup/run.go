package backup

import (
	"slices"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protowire"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// fieldRecords is the number of LoadTail.records.
const fieldRecords = 3

// run collects the records of one block of a tail or a history. It encodes each at once, so none needs memory of its own.
type run struct {
	client string
	// first and offset are those of the LoadTail.
	first, offset uint64
	count         uint64
	records       []byte
}

func (r *run) add(x *shoalpb.LoadRecord) {
	size := x.SizeVT()
	b := protowire.AppendVarint(protowire.AppendTag(r.records, fieldRecords, protowire.BytesType), uint64(size))
	r.records = slices.Grow(b, size)[:len(b)+size]
	_, _ = x.MarshalToSizedBufferVT(r.records[len(b):]) // a LoadRecord has no field that can fail
	r.count++
}

func (r *run) isFull() bool { return len(r.records) >= loadBytes }

// emitRun emits the block of r, unless it is empty, and begins the next one. It returns the number of its records.
func (x *recorder) emitRun(r *run) (count uint64, err error) {
	if count = r.count; count == 0 {
		return 0, nil
	}
	if x.encoder == nil {
		x.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(loadBytes), zstd.WithLowerEncoderMem(true), zstd.WithAllLitEntropyCompression(true))
		if err != nil {
			return 0, err
		}
	}
	rest, err := (&shoalpb.LoadTail{Client: r.client, First: r.first, Offset: r.offset}).MarshalVT()
	if err != nil {
		return 0, err
	}
	r.records = append(r.records, rest...) // fields may come in any order
	data := x.encoder.EncodeAll(r.records, make([]byte, 0, len(r.records)/4))
	r.first, r.count, r.records = r.first+count, 0, r.records[:0]
	x.counts.Backlog += count
	return count, x.emit(&shoalpb.BackupBlock{Tail: &shoalpb.BackupTail{Data: data, Records: uint32(count)}})
}
