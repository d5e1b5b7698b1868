package server

import (
	"math"
)

// defaultMemoryShare is the default share of the machine's or container's memory for this process.
// The rest is for the kernel's buffers and the cache of the data files.
const defaultMemoryShare = 0.75

// memoryLimit is how much memory the process may use: the configured bytes, else GOMEMLIMIT, else a
// part of the available memory.
type memoryLimit struct {
	bytes     int64  // 0 means no limit
	available uint64 // as env last returned it
	isAuto    bool   // bytes is a share of available, and follows it
	env       Memory
}

// start finds the limit, and gives it to the Go runtime.
func (m *memoryLimit) start(configured int64, env Memory) {
	m.env = env
	switch {
	case configured > 0:
		m.bytes = configured
		env.SetLimit(configured)
	case env.Preset == 0:
		m.isAuto = true
	case env.Preset < math.MaxInt64:
		m.bytes = env.Preset
	}
	m.update()
	m.isAuto = m.isAuto && m.bytes > 0 // a broker that begins without a limit cannot get one
}

// update reads the available memory again, and reports whether it has changed. If a file cannot be
// read at the moment, nothing changes.
func (m *memoryLimit) update() (changed bool) {
	now, err := m.env.Available()
	if now == 0 || now == m.available || err != nil && m.available > 0 {
		return false
	}
	if m.available = now; m.isAuto {
		m.bytes = max(int64(defaultMemoryShare*float64(now)), 1)
		m.env.SetLimit(m.bytes)
	}
	return true
}

// queueMemory returns how much memory stored messages may take: the configured size, but at most
// half of the process's memory, else 512 MiB, or an eighth of the process's memory if that is less.
// Without the cap, full queues could take all memory, and then no durable session could subscribe.
func queueMemory(configured, memory int64) int {
	const defaultBytes = 512 << 20
	if memory > 0 && configured > memory/2 {
		return int(memory / 2)
	}
	if configured > 0 {
		return int(configured)
	}
	if eighth := memory / 8; memory > 0 && eighth < defaultBytes {
		return int(eighth)
	}
	return defaultBytes
}

// rowsMemory returns how much memory the rows of one message may take in a connector, 0 if the memory is unknown. The
// connector holds several copies: the decoded payload, the rows, and the request. All connectors may do so at once.
func rowsMemory(memory int64) int {
	const least = 4 << 20
	if memory <= 0 {
		return 0
	}
	return int(min(max(memory/32, least), math.MaxInt32))
}

// topicMemory returns the size of each of the three parts of the topic tree: see package topics.
func topicMemory(memory int64) int64 {
	const most = 32 << 20
	if memory > 0 {
		return min(memory/32, most)
	}
	return most
}

// countLimit returns how many items of a kind the cluster may keep: the configured number, else one
// for each bytesPerItem of the process's memory. On every replica an item really takes a tenth to a
// seventh of bytesPerItem, and a retained message with a publisher of its own a fifth (TestHeapOfRetainedMessage).
// The defaults are chosen to fit together: with a memory limit of 384 MiB
// and everything full, sessions take 56 MiB, subscriptions and Wills 96, queue entries 54,
// retained messages 40 to 73, their contents 48, the newest log entries 11, the caches of matches and
// routes 24, and packets before CONNACK 16: 345 to 378 MiB in all.
// It returns 0 if the memory is unknown.
func countLimit(configured int, memory, bytesPerItem int64) uint64 {
	if configured > 0 {
		return uint64(configured)
	}
	return uint64(max(memory, 0) / bytesPerItem)
}

// sessionMemory returns how much memory all subscriptions of persistent sessions and all Wills
// may take: the configured size, else a quarter of the process's memory. A quarter is enough
// for one Topic Filter of its own for each session that the cluster keeps. It returns 0 if
// the memory is unknown.
func sessionMemory(configured, memory int64) uint64 {
	if configured > 0 {
		return uint64(configured)
	}
	return uint64(max(memory, 0)) / 4
}

// cacheMemory returns the size of each of the two caches for the routes of a topic: 16 MiB,
// or a 32nd of the process's memory if that is less.
func cacheMemory(memory int64) int {
	const defaultBytes = 16 << 20
	if part := memory / 32; memory > 0 && part < defaultBytes {
		return int(part)
	}
	return defaultBytes
}
