package leader

import (
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/storage"
)

// ReadBlock returns the block of a spool that has offset, from memory or from its file. The caller holds no
// lock, and must not change the data. For the errors, see storage.StateFile.ReadBlock.
func ReadBlock(g Replica, id, offset uint64) (storage.Block, error) {
	var b storage.Block
	var inMemory bool
	var p spool.Part
	g.Read(func(m *Machine) {
		b.From, b.To, b.Data, inMemory = m.SpoolBlock(id, offset)
		p, _ = m.SealedPart(id, offset)
	})
	switch {
	case inMemory:
		return b, nil
	case !p.IsRestored():
		return g.State().ReadBlock(id, offset) // a block leaves memory only after its checkpoint
	}
	blocks, err := readTail(g, id, &p, offset, offset+1)
	if err != nil {
		return b, err
	}
	return storage.Block(blocks[0]), nil
}

// readTail returns the blocks from <= n < to of a part of a tail, which has none in memory.
func readTail(g Replica, id uint64, p *spool.Part, from, to uint64) ([]spool.Block, error) {
	blocks, err := readFile(g, id, p, from, to)
	for i := 0; err == nil && p.IsRestored() && i < len(blocks); i++ {
		blocks[i].Data, err = p.Convert(blocks[i].Data)
	}
	return blocks, err
}

// readFile returns the blocks from <= n < to as the file of p has them. The error is storage.ErrNoBlock if p is gone, or an erase has replaced it.
func readFile(g Replica, id uint64, p *spool.Part, from, to uint64) (blocks []spool.Block, err error) {
	var unwritten []byte
	if g.Read(func(m *Machine) { _, unwritten = m.SealedPart(id, p.From) }); unwritten != nil {
		blocks, err = SpoolBlocks(g.State().DecodePart(unwritten, p.From, from, to))
	} else {
		blocks, err = SpoolBlocks(g.State().ReadBlocks(id, from, to))
	}
	g.Read(func(m *Machine) {
		if !m.HasPart(id, p.From, p.Sum) {
			blocks, err = nil, storage.ErrNoBlock
		}
	})
	return blocks, err
}

// SpoolBlocks converts the result of storage.StateFile.ReadBlocks.
func SpoolBlocks(blocks []storage.Block, err error) ([]spool.Block, error) {
	list := make([]spool.Block, len(blocks))
	for i, b := range blocks {
		list[i] = spool.Block(b)
	}
	return list, err
}
