package leader

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// This file erases from tails and histories. What stays of a part passes through the log, as it does on its way to a head.

// nextPiece searches the piece at the cursor, and moves on unless that has to be repeated.
func (p *erasePage) nextPiece(ctx context.Context, h shard.Holder) error {
	var piece shard.Piece
	var ok bool
	p.shard.replica.Read(func(m *Machine) { piece, ok = m.PieceAt(h.Client, p.at.Spool, p.at.Offset) })
	if p.scanned += eraseItemBytes; !ok || piece.From >= p.at.End {
		p.at.Offset = p.at.End
		return nil
	}
	// A message in a tail may be older than its record.
	if e := p.req.Erasure; piece.MaxWallUs < e.SinceUs || h.History != "" && e.UntilUs != 0 && piece.MinWallUs >= e.UntilUs {
		p.at.Offset = piece.To
		return nil
	}
	switch done, err := p.erasePiece(ctx, h, &piece); {
	case errors.Is(err, storage.ErrNoBlock): // it was removed or replaced meanwhile
	case errors.Is(err, storage.ErrBadPart) && IsLost(p.shard.replica.Replica, p.at.Spool, piece.From):
		p.reply.Found.Unreadable, p.at.Offset = p.reply.Found.Unreadable+piece.Len(), piece.To
	case errors.Is(err, storage.ErrBadPart):
		return waitsFor(`a file is not repaired yet: see "shoal health"`)
	case err != nil:
		return err
	case done:
		p.at.Offset = piece.To
	}
	return nil
}

func (p *erasePage) erasePiece(ctx context.Context, h shard.Holder, piece *shard.Piece) (done bool, err error) {
	entries, isWhole, err := p.readCandidates(ctx, h, piece)
	if err != nil {
		return false, err
	}
	hasAny, messages := false, uint64(0)
	for _, e := range entries {
		if is, isShared := p.selects(e); is {
			// The others have left the queue, but not its file.
			if hasAny = true; e.Offset >= piece.Cursor && !shard.IsRemoved(piece.Marks, e.Offset) {
				messages, p.reply.HasShared = messages+1, p.reply.HasShared || isShared
			}
		}
	}
	if !hasAny || p.req.DryRun {
		p.count(h, messages)
		return true, nil
	}
	part := &shoalpb.ErasedPart{Client: h.Client, Spool: p.at.Spool}
	if piece.IsOpen {
		return false, p.commit(ctx, &shoalpb.Erase{Part: part})
	}
	if !isWhole {
		if entries, _, err = p.readPiece(ctx, h, piece, spool.Topics{}); err != nil {
			return false, err
		}
	}
	part.From, part.Sum = piece.From, piece.Sum
	var sum uint32
	part.Records, sum = spool.Only(&piece.Part, slices.DeleteFunc(slices.Clone(entries), func(e spool.Entry) bool {
		is, _ := p.selects(e)
		return is
	}))
	if err := p.commit(ctx, &shoalpb.Erase{Part: part}); err != nil {
		return false, err
	}
	p.shard.replica.Read(func(m *Machine) {
		now, has := m.PieceAt(h.Client, p.at.Spool, piece.From)
		done = !has || now.From != piece.From || now.Sum == sum // otherwise another erase was faster
	})
	if done {
		p.count(h, messages)
	}
	return done, nil
}

// readCandidates is readPiece for the topics of all filters. One read for all would take the topics between them too.
func (p *erasePage) readCandidates(ctx context.Context, h shard.Holder, piece *shard.Piece) (candidates []spool.Entry, isWhole bool, _ error) {
	for i, filter := range p.req.Erasure.Filters {
		entries, isWhole, err := p.readPiece(ctx, h, piece, spool.TopicsOf([]string{filter}))
		if err != nil || isWhole {
			return entries, isWhole, err
		}
		for _, e := range entries {
			if history.ErasedBy(p.req.Erasure, e.Topic) == i {
				candidates = append(candidates, e)
			}
		}
	}
	return candidates, false, nil
}

// readPiece returns at least the messages of some topics. They are read only. isWhole says that they are all.
func (p *erasePage) readPiece(ctx context.Context, h shard.Holder, piece *shard.Piece, t spool.Topics) (entries []spool.Entry, isWhole bool, err error) {
	g, blocks := p.shard.replica, piece.Blocks
	if blocks == nil && h.History != "" {
		entries, bytes, err := p.files.read(ctx, g, p.at.Spool, &piece.Part, t)
		p.scanned += bytes + historyStepBytes
		return entries, t == spool.Topics{}, err
	}
	if p.scanned += int(piece.Bytes); blocks == nil {
		blocks, err = readTail(g, p.at.Spool, &piece.Part, piece.From, piece.To)
	}
	for _, b := range blocks {
		b.Entries(0, func(e spool.Entry) bool {
			entries = append(entries, e)
			return true
		})
	}
	return entries, true, err
}

// selects reports whether a record is to be erased, and whether it is for a Shared Subscription.
func (p *erasePage) selects(e spool.Entry) (is, isShared bool) {
	if !p.hasTopic(e.Topic) {
		return false, false
	}
	receivedUs, isShared := spool.PeekOrigin(e.Data)
	return p.req.Erasure.HasTime(cmp.Or(receivedUs, e.WallUs)), isShared
}
