package leader

import (
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/storage"
)

// ReadBlock returns the block of a spool that has offset, from memory or from its file. The caller holds no
// lock, and must not change the data. For the errors, see storage.StateFile.ReadBlock.
func ReadBlock(g Replica, spool, offset uint64) (storage.Block, error) {
	var b storage.Block
	var inMemory bool
	g.Read(func(m *Machine) { b.From, b.To, b.Data, inMemory = m.SpoolBlock(spool, offset) })
	if inMemory {
		return b, nil
	}
	return g.State().ReadBlock(spool, offset) // a block leaves memory only after its checkpoint
}

// spoolBlocks converts the result of storage.StateFile.ReadBlocks.
func spoolBlocks(blocks []storage.Block, err error) ([]spool.Block, error) {
	list := make([]spool.Block, len(blocks))
	for i, b := range blocks {
		list[i] = spool.Block(b)
	}
	return list, err
}
