package system

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
)

// Memory returns the memory that this process can use: the machine's, or the lowest
// limit of its control groups if that is less. It returns 0 if the system does not tell. After an
// error, the true limit may be lower than the result. root is where proc and sys are.
func Memory(root string) (bytes uint64, err error) {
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
