package system

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMachineMemory(t *testing.T) {
	for _, tt := range []struct {
		name  string
		files map[string]string
		want  uint64
	}{
		{"nothing known", nil, 0},
		{"machine", map[string]string{"proc/meminfo": "MemTotal:        8000 kB\nMemFree: 1 kB\n"}, 8000 << 10},
		{"container, version 2", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1048576\n",
		}, 1 << 20},
		{"no limit", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "max\n",
		}, 8000 << 10},
		{"limit of a group above", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "0::/a/b\n",
			"sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.max": "4096\n",
		}, 4096},
		{"high is below max", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "8192\n", "sys/fs/cgroup/memory.high": "4096\n",
		}, 4096},
		{"high is above max", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "4096\n", "sys/fs/cgroup/memory.high": "8192\n",
		}, 4096},
		{"high of a group above", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "0::/a/b\n",
			"sys/fs/cgroup/a/b/memory.max": "8192\n", "sys/fs/cgroup/a/b/memory.high": "max\n", "sys/fs/cgroup/a/memory.high": "4096\n",
		}, 4096},
		{"version 1, a parent that the container cannot see", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "2:memory:/pod/container\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
			"sys/fs/cgroup/memory/memory.stat":           "cache 1\nhierarchical_memory_limit 8192\nhierarchical_memsw_limit 4096\n",
		}, 8192},
		{"version 1", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "3:cpu:/x\n2:memory:/a\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": "8192\n",
		}, 8192},
		{"version 1, no limit", map[string]string{
			"proc/meminfo": "MemTotal: 8000 kB\n", "proc/self/cgroup": "2:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 8000 << 10},
	} {
		root := t.TempDir()
		writeSystemFiles(root, tt.files)
		if got, err := Memory(root); got != tt.want || err != nil {
			t.Errorf("%s: %d, %v, want %d", tt.name, got, err, tt.want)
		}
	}
}

func writeSystemFiles(root string, files map[string]string) {
	for name, text := range files {
		file := filepath.Join(root, name)
		must(os.MkdirAll(filepath.Dir(file), 0o700))
		must(os.WriteFile(file, []byte(text), 0o600))
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// TestUnreadableLimit: a limit that cannot be read is not the same as none.
func TestUnreadableLimit(t *testing.T) {
	root := t.TempDir()
	writeSystemFiles(root, map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max/file": ""})
	if _, err := Memory(root); err == nil {
		t.Error("no error")
	}
}
