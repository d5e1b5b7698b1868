package leader

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/spool"
)

const (
	// A node keeps up to keptHistoryParts and keptHistoryBytes of what it has read, for keptHistoryTime.
	keptHistoryParts = 64
	keptHistoryBytes = 24 << 20
	keptHistoryTime  = 5 * time.Second
	// entryMemory is the size of a spool.Entry.
	entryMemory = 56
)

// historyFiles reads the files of histories for all leads of a node. A file has to be sorted back into the order of
// arrival, and lasts a reader for many pages. So the result is kept for a moment. Safe for concurrent use.
type historyFiles struct {
	// turns bounds the processors and the memory that readers take.
	turns chan struct{}

	mu    sync.Mutex
	kept  []*keptPart // the least recently used first
	timer *time.Timer // empties kept
}

type keptPart struct {
	key     keptKey
	entries []spool.Entry
	bytes   int
}

type keptKey struct {
	group       uint32
	spool, from uint64
	sum         uint32
	topics      spool.Topics
}

func newHistoryFiles() *historyFiles {
	return &historyFiles{turns: make(chan struct{}, max(runtime.GOMAXPROCS(0)/4, 1))}
}

// read returns the records of some topics in a part, which are read only. bytes is how much it had to read for them.
func (f *historyFiles) read(ctx context.Context, g Replica, id uint64, p *spool.Part, t spool.Topics) (entries []spool.Entry, bytes int, err error) {
	key := keptKey{g.ID(), id, p.From, p.Sum, t}
	if kept := f.find(key); kept != nil {
		return kept.entries, len(kept.entries) * entryMemory, nil
	}
	select {
	case f.turns <- struct{}{}:
		defer func() { <-f.turns }()
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
	if kept := f.find(key); kept != nil { // from the reader before this one
		return kept.entries, len(kept.entries) * entryMemory, nil
	}
	entries, bytes, err = spool.ReadByTopic(p, t, func(from, to uint64) ([]spool.Block, error) { return readFile(g, id, p, from, to) })
	if err == nil && bytes > 2*historyStepBytes {
		f.keep(&keptPart{key, entries, bytes + len(entries)*entryMemory})
	}
	return entries, bytes, err
}

func (f *historyFiles) find(key keptKey) *keptPart {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.kept, func(p *keptPart) bool { return p.key == key })
	if i < 0 {
		return nil
	}
	p := f.kept[i]
	f.kept = append(slices.Delete(f.kept, i, i+1), p)
	f.timer.Reset(keptHistoryTime)
	return p
}

func (f *historyFiles) keep(p *keptPart) {
	f.mu.Lock()
	defer f.mu.Unlock()
	first, bytes := len(f.kept), p.bytes
	for ; first > 0 && len(f.kept)-first+1 < keptHistoryParts && bytes+f.kept[first-1].bytes <= keptHistoryBytes; first-- {
		bytes += f.kept[first-1].bytes
	}
	f.kept = append(slices.Delete(f.kept, 0, first), p)
	if f.timer == nil {
		f.timer = time.AfterFunc(keptHistoryTime, f.empty)
	}
	f.timer.Reset(keptHistoryTime)
}

func (f *historyFiles) empty() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept = nil
}
