package history

import (
	"bytes"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tells operators what fills a history. Each replica counts for itself, and nothing here is part of the state.

const (
	hourUs = 3600_000_000
	// minInflowUs is the shortest time that an inflow is measured over, so that the first message is no flood.
	minInflowUs = 60_000_000
	// sourceHalfLifeMs is the time after which the bytes of a source count half.
	sourceHalfLifeMs = 30 * 60_000
	// maxSources bounds a tally. Its counts are too low by at most an eighth of what the other sources have sent.
	maxSources     = 8
	maxSourceBytes = 256
	// minSourcePercent is the share from which a source is named.
	minSourcePercent = 25
)

// inflow is what a replica has seen of a history since it has started.
type inflow struct {
	clients, topics tally
	halvedAt        uint64
	// removedForSize is that of the state at the last message, and sizeFullUs is when it had grown last.
	removedForSize, sizeFullUs uint64
}

// noteInflow must be called before the state counts a message. now is the shard's clock.
func (h *History) noteInflow(message *shoalpb.Message, now uint64) {
	x := &h.inflow
	x.sizeFullUs, x.removedForSize = h.sizeFullUs(), h.state.RemovedForSize
	if halvings := quota.Free(now, x.halvedAt) / sourceHalfLifeMs; halvings > 0 {
		x.clients.halve(halvings)
		x.topics.halve(halvings)
		x.halvedAt = now
	}
	size := uint64(len(message.Topic) + len(message.Payload) + len(message.Properties))
	x.clients.add(message.Publisher, size)
	x.topics.add(message.Topic, size)
}

// sizeFullUs returns the time of the last message that has made h remove others for its max-bytes, or 0.
func (h *History) sizeFullUs() uint64 {
	if h.state.RemovedForSize > h.inflow.removedForSize {
		return h.state.LastWallUs
	}
	return h.inflow.sizeFullUs
}

// tally finds the largest sources among any number, by the algorithm of Misra and Gries.
type tally struct {
	total   uint64
	sources [maxSources]struct {
		name  []byte // a copy, because a message may keep its whole log entry in memory
		bytes uint64
	}
}

func (t *tally) add(name string, size uint64) {
	t.total, name = t.total+size, name[:min(len(name), maxSourceBytes)]
	least := &t.sources[0]
	for i := range t.sources {
		if s := &t.sources[i]; string(s.name) == name {
			s.bytes += size
			return
		} else if s.bytes < least.bytes {
			least = s
		}
	}
	paid := min(least.bytes, size)
	for i := range t.sources {
		t.sources[i].bytes -= paid
	}
	if size > paid {
		least.name, least.bytes = append(least.name[:0], name...), size-paid
	}
}

func (t *tally) halve(times uint64) {
	t.total >>= times
	for i := range t.sources {
		t.sources[i].bytes >>= times
	}
}

// largest returns nil unless one source has a large share.
func (t *tally) largest() *shoalpb.HistorySource {
	top := t.sources[0]
	for _, s := range t.sources {
		if s.bytes > top.bytes {
			top = s
		}
	}
	percent := 100 * top.bytes / max(t.total, 1)
	if percent < minSourcePercent || len(top.name) == 0 {
		return nil
	}
	return &shoalpb.HistorySource{Name: bytes.Clone(top.name), Percent: uint32(percent)}
}

// Outlook describes the inflow of a history that exists, at a wall time. It leaves DiskRoom to the leader.
func (v View) Outlook(name string, nowUs uint64) *shoalpb.HistoryOutlook {
	h := v.t.Find(name)
	o := &shoalpb.HistoryOutlook{Client: h.inflow.clients.largest(), Topic: h.inflow.topics.largest(), SizeFullUs: h.sizeFullUs()}
	if h.spool.Len() > 0 {
		span := min(max(quota.Free(nowUs, h.spool.Front().MinWallUs), minInflowUs), hourUs)
		o.BytesPerHour = uint64(float64(h.spool.BytesSince(quota.Free(nowUs, span))) * hourUs / float64(span))
	}
	if parts := uint64(h.spool.Parts()); parts > 0 {
		all, most := v.t.parts(), v.t.disks.SpoolSizes().MaxParts()
		allowed := max(quota.Free(most, all-parts), most/uint64(len(v.t.list))) // the largest history gives way
		o.MemoryRoom = allowed * ((h.spool.Bytes() - h.spool.OpenBytes()) / parts)
	}
	return o
}
