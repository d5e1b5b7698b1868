package backup

import (
	"cmp"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// This file lets the sealed parts of tails and histories travel in their files. All other records travel in runs.

// maxFileBytes leaves out parts with a very large message, because a node has to unpack a file at once.
const maxFileBytes = storage.MaxDecodedBytes / 2

// travelsAsFile reports whether p goes into the backup as it is. The backup needs its records from the offset first on.
//
// Runs join the parts that are smaller than a block, each of which would take a commit and a row of the manifest.
func (x *recorder) travelsAsFile(p *spool.Part, first uint64) bool {
	return first <= p.From && p.Erased == 0 &&
		cmp.Or(x.meta.Limits.GetBlockBytes(), loadBytes) <= p.Bytes && p.Bytes <= maxFileBytes
}

// emitFile emits the file of p, which continues the empty run r.
func (x *recorder) emitFile(r *run, id uint64, p *spool.Part) error {
	contents, err := x.rows.ReadPart(id, p.From)
	if err != nil {
		return err
	}
	f := &shoalpb.LoadFile{Client: r.client, First: r.first, Offset: p.From, Records: p.Len(), Contents: contents, ClockMs: x.clock}
	if p.IsRestored() { // the file's clock has gone on since that restore
		f.ClockMs = p.FileClock + x.clock - min(p.MinAt, x.clock)
	}
	r.first += f.Records
	x.counts.Backlog += f.Records
	return x.emit(&shoalpb.BackupBlock{File: f})
}

// partDecoder is storage.StateFile.DecodePart.
type partDecoder func(contents []byte, first, from, to uint64) ([]storage.Block, error)

// summarize checks a file, which may be nil, and gives it the summary that a shard needs. now is that shard's clock.
func summarize(f *shoalpb.LoadFile, decode partDecoder, now uint64) error {
	if f == nil {
		return nil
	}
	blocks, err := leader.SpoolBlocks(decode(f.Contents, 0, 0, shoalpb.NoLimit))
	if err == nil {
		f.Summary, err = shard.SummarizeFile(f, blocks, now)
	}
	if err == nil && f.Summary.Records != f.Records {
		err = fmt.Errorf("it has %d messages instead of %d", f.Summary.Records, f.Records)
	}
	if err != nil {
		return fmt.Errorf("the file from message %d on: %w", f.First, err)
	}
	return nil
}
