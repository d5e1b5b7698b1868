package cluster

import (
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/room"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// roomPatience is how long less free space must last until queues and histories get less room.
	roomPatience = 5 * time.Minute
	// minTailCapacity: in format 14, a queue holds more without a tail on a disk with less room.
	minTailCapacity = 128 << 20
)

// diskSpace measures the room for queues and histories on this node's disk. It returns nil while the disk is low. They
// stop before that, so something else has filled it, and one such disk must not cost acknowledged messages.
func (n *Node) diskSpace() *shoalpb.DiskSpace {
	free, err := n.config.freeBytes()
	if err != nil || free < n.config.MinFreeBytes {
		return nil
	}
	// The log is kept small beside the free space, and free pages are used again or returned.
	elsewhere, _ := n.logs.Usage()
	space, hasTails, stored, inForce := new(shoalpb.DiskSpace), false, uint64(0), uint64(0)
	for _, g := range leader.Replicas(&n.replicas) {
		s, files := leader.Space(g), g.State().PartUsage()
		size, pages := g.State().Usage()
		heads := min(quota.Free(size, pages), s.Heads)
		free, elsewhere, stored = free+files.DiskBytes+files.OtherBytes, elsewhere+pages+heads, stored+files.DiskBytes+heads
		space.Shards, hasTails = append(space.Shards, s), hasTails || s.Used > 0
		inForce = max(inForce, diskCapacity(g, n.config.NodeID))
	}
	usable := n.health.usable.observe(time.Now(), free+elsewhere, n.config.usableFor(inForce), func(now, lasting uint64) bool {
		return n.config.room(now) < n.config.room(lasting)/2 || n.config.room(now) < n.config.room(lasting)/8*7 && n.config.room(now) < stored
	})
	space.Room, space.HistoryCapacity = new(n.config.room(usable)), n.config.tailCapacity(quota.Free(usable, elsewhere))
	if c := space.HistoryCapacity; hasTails || c >= minTailCapacity || c == n.config.MaxBacklogBytes {
		space.Capacity = c
	}
	return space
}

// diskCapacity returns the room on a node's disk by which a shard goes, 0 if it knows none.
func diskCapacity(g leader.Replica, node string) (bytes uint64) {
	g.Read(func(m *leader.Machine) {
		for _, d := range m.RoomUsage().Limits.GetDisks() {
			if d.Node == node {
				bytes = room.CapacityFor(d.Bytes)
			}
		}
	})
	return bytes
}

// room returns what queues and histories may take of a disk on which usable bytes would be free without them. The rest is for
// the log, for copies of state files, and for what arrives between two measurements.
func (c *Config) room(usable uint64) uint64 {
	small := quota.Free(usable, c.MinFreeBytes) / 2
	if c.MaxBacklogBytes > 0 {
		return max(c.tailCapacity(usable), min(small, c.MaxBacklogBytes))
	}
	// In a flood, the log and the free pages of state files take several hundred MB, however small the disk is.
	return max(c.tailCapacity(quota.Free(usable, c.MinFreeBytes)), small)
}

// usableFor returns the least usable bytes for which room returns so much, or as much as it can.
func (c *Config) usableFor(bytes uint64) uint64 {
	if c.MaxBacklogBytes > 0 {
		bytes = min(bytes, c.MaxBacklogBytes)
	}
	low, high := uint64(0), 2*(bytes+c.MinFreeBytes)
	for low < high {
		if middle := low + (high-low)/2; c.room(middle) < bytes {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// tailCapacity is what format 14 has in place of room.
func (c *Config) tailCapacity(usable uint64) uint64 {
	free := quota.Free(usable, 2*c.MinFreeBytes)
	if c.MaxBacklogBytes > 0 {
		return min(c.MaxBacklogBytes, free-free/20)
	}
	return free - free/5
}

// lastingSpace follows a measurement of space: up at once, and down only after roomPatience. Another program may take
// space for a moment. Safe for concurrent use.
type lastingSpace struct {
	mu sync.Mutex
	// peaks are the measurements that no later one has reached, the oldest and highest first. There is one for each second at most.
	peaks []spacePeak
	// began is the time of the first measurement, and fellAt when one was last alarming.
	began, fellAt time.Time
	former        uint64 // the highest one of observe
}

type spacePeak struct {
	at    time.Time
	bytes uint64
}

// observe adds a measurement, and returns the highest of the last roomPatience. former stands for those of the last process.
func (s *lastingSpace) observe(now time.Time, bytes, former uint64, isAlarming func(bytes, lasting uint64) bool) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.peaks) > 0 && s.peaks[len(s.peaks)-1].bytes <= bytes {
		s.peaks = s.peaks[:len(s.peaks)-1]
	}
	if len(s.peaks) == 0 || now.Sub(s.peaks[len(s.peaks)-1].at) >= time.Second {
		s.peaks = append(s.peaks, spacePeak{now, bytes})
	}
	for now.Sub(s.peaks[0].at) >= roomPatience {
		s.peaks = s.peaks[1:]
	}
	if s.began.IsZero() {
		s.began = now
	}
	lasting := s.peaks[0].bytes
	if now.Sub(s.began) < roomPatience {
		s.former = max(s.former, former)
		lasting = max(lasting, s.former)
	}
	if isAlarming(bytes, lasting) {
		s.fellAt = now
	}
	return lasting
}

// hasFallen reports whether a measurement of the last roomPatience was alarming.
func (s *lastingSpace) hasFallen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.fellAt) < roomPatience
}
