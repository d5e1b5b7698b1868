package raftgroup

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// search is the outcome of the last attempt to repair a file: see BadPart.
type search struct {
	away []string
	lost bool
}

// runRepairs replaces bad files by those of other replicas. It never gives up, because a node or a file may return.
// It also removes the garbage that checkpoints have left.
func (p *Parts) runRepairs(ctx context.Context) {
	for ctx.Err() == nil {
		if p.files.RemoveGarbage() {
			continue
		}
		began := time.Now()
		if p.repair(ctx) {
			task.Pause(ctx, min(repairInterval+restFactor*time.Since(began), maxRepairInterval))
			continue
		}
		select {
		case <-p.files.Work():
			if len(p.files.Damaged()) == 0 { // else look for more: files rarely go alone
				continue
			}
		case <-task.NextBeat(scrubInterval):
		case <-ctx.Done():
			return
		}
		if err := p.files.FindMissing(); err != nil {
			p.replica.cfg.Log.Warn("could not list the backlog files", "err", err)
		}
	}
}

// repair tries once to repair each bad file. It reports whether there was any.
func (p *Parts) repair(ctx context.Context) bool {
	log, damaged := p.replica.cfg.Log, p.files.Damaged()
	searches := make(map[string]search, len(damaged))
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.searches = searches
	}()
	var found, repaired, lost, waiting []storage.Damage // news for the log
	var wanted []storage.Part
	byPart := make(map[storage.Part]storage.Damage)
	for _, d := range damaged {
		last, known := p.searches[d.File]
		if p.files.Check(d.Part) == nil {
			if known {
				repaired = append(repaired, d)
			}
			continue
		}
		if !known {
			found = append(found, d)
		}
		wanted, byPart[d.Part], searches[d.File] = append(wanted, d.Part), d, last
	}
	if p.damaged.Add(uint64(len(found))); len(found) > 0 {
		log.Warn("backlog files are damaged or missing on this node: check its disk", describeDamage(found, "reason", found[0].Reason)...)
	}
	f := fetcher{parts: p, transport: p.replica.instance.Load().transport, sources: p.peersExcept(""), throttled: true}
	err := f.fetch(ctx, wanted, func(got fetched) error {
		d := byPart[got.Part]
		last, now := searches[d.File], f.searchOf(got)
		switch searches[d.File] = now; {
		case got.stored:
			delete(searches, d.File)
			repaired = append(repaired, d)
		case now.lost && !last.lost:
			lost = append(lost, d)
		case !now.lost && !last.lost && last.away == nil:
			waiting = append(waiting, d)
		}
		return nil
	})
	if p.repaired.Add(uint64(len(repaired))); len(repaired) > 0 {
		log.Info("backlog files are repaired", describeDamage(repaired)...)
	}
	if len(waiting) > 0 {
		log.Info("the repair of backlog files waits for other nodes", describeDamage(waiting, "nodes", strings.Join(searches[waiting[0].File].away, ","))...)
	}
	if len(lost) > 0 {
		log.Error("no replica has an intact copy of some backlog files: `shoal health` names their queues", describeDamage(lost)...)
	}
	if err != nil && ctx.Err() == nil {
		log.Warn("could not repair a backlog file", "err", err)
	}
	return len(damaged) > 0
}

// searchOf says who may still have a part that was not delivered.
func (f *fetcher) searchOf(got fetched) (s search) {
	for _, source := range f.sources {
		if !slices.Contains(got.badAt, source) {
			s.away = append(s.away, NodeOf(string(source)))
		}
	}
	s.lost = s.away == nil
	return s
}

// describeDamage returns the attributes of one log line for any number of files.
func describeDamage(files []storage.Damage, more ...any) []any {
	var messages uint64
	for _, d := range files {
		messages += d.To - d.From
	}
	return append([]any{"files", len(files), "messages", messages, "first", files[0].File}, more...)
}

// runScrub reads all files slowly, again and again, so that damage is found while other replicas are still intact.
// A pass begins anywhere, or a node that restarts often would never reach the last files.
func (p *Parts) runScrub(ctx context.Context) {
	for rest := scrubInterval; ctx.Err() == nil; {
		task.Pause(ctx, rest)
		began, parts := time.Now(), p.files.List()
		first := rand.N(len(parts) + 1)
		for n := 0; n < len(parts) && ctx.Err() == nil; n++ {
			if part := parts[(first+n)%len(parts)]; p.files.Check(part) == nil { // damage wakes runRepairs
				p.scrubbedBytes.Add(part.DiskBytes)
				task.Pause(ctx, p.replica.cfg.Throttle.scrubs.book(max(part.DiskBytes, leastScrubBytes), scrubBytesPerSecond))
			}
		}
		rest = min(max(scrubInterval, restFactor*time.Since(began)), maxScrubRest)
	}
}
