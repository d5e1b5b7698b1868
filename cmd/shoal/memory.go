package main

import (
	"bufio"
	"bytes"
	"io"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
)

// memoryPart is the default share of the machine's or container's memory for this process.
// The rest is for the kernel's buffers and the cache of the data files.
const memoryPart = 0.75

// limitMemory sets the memory limit of the Go runtime and returns it: the configured bytes,
// else GOMEMLIMIT, else a part of the available memory. 0 means no limit.
func limitMemory(configured int64) int64 {
	if configured == 0 {
		if os.Getenv("GOMEMLIMIT") != "" {
			if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 { // -1 only reads the limit
				return limit
			}
			return 0
		}
		configured = int64(memoryPart * float64(machineMemory("/")))
	}
	if configured > 0 {
		debug.SetMemoryLimit(configured)
	}
	return configured
}

// machineMemory returns the memory that this process can use: the machine's, or the lowest
// limit of its control groups if that is less. It returns 0 if the system does not tell.
func machineMemory(root string) (bytes uint64) {
	bytes = totalMemory(path.Join(root, "proc/meminfo"))
	for _, file := range groupLimits(path.Join(root, "proc/self/cgroup")) {
		text, err := os.ReadFile(path.Join(root, file))
		if err != nil {
			continue
		}
		// "max" means no limit; it does not parse as a number.
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 63); err == nil && limit > 0 && (bytes == 0 || limit < bytes) {
			bytes = limit
		}
	}
	return bytes
}

// groupLimits returns the files that may contain a memory limit of the process's control
// group or of its parents.
func groupLimits(of string) (files []string) {
	text, err := os.ReadFile(of)
	if err != nil {
		return nil
	}
	for line := range strings.Lines(string(text)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		mount, name := "sys/fs/cgroup", "memory.max"
		switch {
		case parts[1] == "": // version 2
		case strings.Contains(parts[1], "memory"):
			mount, name = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		default:
			continue
		}
		for group := parts[2]; ; group = path.Dir(group) {
			files = append(files, path.Join(mount, group, name))
			if group == "/" || group == "." {
				break
			}
		}
	}
	return files
}

func totalMemory(meminfo string) uint64 {
	text, err := os.ReadFile(meminfo)
	if err != nil {
		return memoryWithoutProc()
	}
	r := bufio.NewReader(bytes.NewReader(text))
	for {
		line, err := r.ReadString('\n')
		if f := strings.Fields(line); len(f) >= 2 && f[0] == "MemTotal:" {
			kib, _ := strconv.ParseUint(f[1], 10, 53)
			return kib << 10
		}
		if err == io.EOF {
			return 0
		}
	}
}

// queueMemory returns how much memory stored messages may take: the configured size, but at most
// half of the process's memory, else 512 MiB, or an eighth of the process's memory if that is less.
// Were it more than the process may use, full queues would take all memory, and for as long as they
// are full no durable session could subscribe.
func queueMemory(configured, memory int64) int {
	const usual = 512 << 20
	if memory > 0 && configured > memory/2 {
		return int(memory / 2)
	}
	if configured > 0 {
		return int(configured)
	}
	if eighth := memory / 8; memory > 0 && eighth < usual {
		return int(eighth)
	}
	return usual
}

// most returns how many items of a kind the cluster may keep: the configured number, else one
// for each so many bytes of the process's memory. On every replica an item takes a tenth to a
// seventh of these bytes (docs/OVERLOAD.md). It returns 0 if the memory is unknown.
func most(configured int, memory, bytes int64) uint64 {
	if configured > 0 {
		return uint64(configured)
	}
	return uint64(max(memory, 0) / bytes)
}

// heldMemory returns how much memory all subscriptions of persistent sessions and all Wills
// may take: the configured size, else a quarter of the process's memory. A quarter is enough
// for one Topic Filter of its own for each session that the cluster keeps. It returns 0 if
// the memory is unknown.
func heldMemory(configured, memory int64) uint64 {
	if configured > 0 {
		return uint64(configured)
	}
	return uint64(max(memory, 0)) / 4
}

// cacheMemory returns the size of each of the two caches for the routes of a topic: 16 MiB,
// or a 32nd of the process's memory if that is less.
func cacheMemory(memory int64) int {
	const usual = 16 << 20
	if part := memory / 32; memory > 0 && part < usual {
		return int(part)
	}
	return usual
}
