package main

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
)

// defaultMemoryShare is the default share of the machine's or container's memory for this process.
// The rest is for the kernel's buffers and the cache of the data files.
const defaultMemoryShare = 0.75

// memoryLimit is how much memory the process may use: the configured bytes, else GOMEMLIMIT, else a
// part of the available memory.
type memoryLimit struct {
	bytes     int64  // 0 means no limit
	available uint64 // as machineMemory last returned it
	isAuto    bool   // bytes is a share of available, and follows it
	root      string // where /proc and /sys are; only tests set it
}

// start finds the limit, and gives it to the Go runtime.
func (m *memoryLimit) start(configured int64) {
	switch {
	case configured > 0:
		m.bytes = configured
		debug.SetMemoryLimit(configured)
	case os.Getenv("GOMEMLIMIT") == "":
		m.isAuto = true
	case debug.SetMemoryLimit(-1) < math.MaxInt64: // -1 only reads the limit
		m.bytes = debug.SetMemoryLimit(-1)
	}
	m.update()
	m.isAuto = m.isAuto && m.bytes > 0 // a broker that begins without a limit cannot get one
}

// update reads the available memory again, and reports whether it has changed. If a file cannot be
// read at the moment, nothing changes.
func (m *memoryLimit) update() (changed bool) {
	now, err := machineMemory(path.Join("/", m.root))
	if now == 0 || now == m.available || err != nil && m.available > 0 {
		return false
	}
	if m.available = now; m.isAuto {
		m.bytes = max(int64(defaultMemoryShare*float64(now)), 1)
		debug.SetMemoryLimit(m.bytes)
	}
	return true
}

// machineMemory returns the memory that this process can use: the machine's, or the lowest
// limit of its control groups if that is less. It returns 0 if the system does not tell. After an
// error, the true limit may be lower than the result.
func machineMemory(root string) (bytes uint64, err error) {
	read := func(file string) string {
		text, failed := os.ReadFile(path.Join(root, file))
		if !errors.Is(failed, fs.ErrNotExist) && !errors.Is(failed, fs.ErrPermission) {
			err = errors.Join(err, failed)
		}
		return string(text)
	}
	if bytes = numberAfter("MemTotal:", read("proc/meminfo")) << 10; bytes == 0 {
		bytes = memoryWithoutProc()
	}
	inherited := false // hierarchical_memory_limit of cgroup v1 was read; it covers all parents
	for _, f := range groupLimits(read("proc/self/cgroup")) {
		if inherited && f.key != "" { // for a large group the kernel takes long to write this file
			continue
		}
		text := read(f.path)
		inherited = inherited || f.key != "" && text != ""
		if limit := numberAfter(f.key, text); limit > 0 && (bytes == 0 || limit < bytes) {
			bytes = limit
		}
	}
	return bytes, err
}

// limitFile may contain a memory limit: after key, or alone if key is empty.
type limitFile struct{ path, key string }

// groupLimits returns the files with the memory limits of the process's control group and of its
// parents. groups is the text of /proc/self/cgroup. Above memory.high the kernel slows a process
// down so much that it is a limit too.
func groupLimits(groups string) (files []limitFile) {
	for line := range strings.Lines(groups) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		mount, names := "sys/fs/cgroup", []limitFile{{path: "memory.max"}, {path: "memory.high"}}
		switch {
		case parts[1] == "": // version 2
		case strings.Contains(parts[1], "memory"):
			// memory.stat also knows the parents that a container cannot see.
			mount, names = "sys/fs/cgroup/memory", []limitFile{{path: "memory.limit_in_bytes"}, {path: "memory.high"}, {"memory.stat", "hierarchical_memory_limit "}}
		default:
			continue
		}
		for group := parts[2]; ; group = path.Dir(group) {
			for _, f := range names {
				files = append(files, limitFile{path.Join(mount, group, f.path), f.key})
			}
			if group == "/" || group == "." {
				break
			}
		}
	}
	return files
}

// numberAfter returns the number that follows key at the start of a line. It returns 0 if there is
// none, as for "max", or if it is so large that it stands for no limit.
func numberAfter(key, text string) uint64 {
	for line := range strings.Lines(text) {
		if rest, found := strings.CutPrefix(line, key); found {
			digits, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			if n, err := strconv.ParseUint(digits, 10, 53); err == nil {
				return n
			}
		}
	}
	return 0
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
// seventh of bytesPerItem. The defaults are chosen to fit together: with a memory limit of 384 MiB
// and everything full, sessions take 56 MiB, subscriptions and Wills 96, queue entries 54,
// retained messages 38, their contents 48, the newest log entries 11, the caches of matches and
// routes 24, and packets before CONNACK 16: 343 MiB in all. It returns 0 if the memory is unknown.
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
