package system

import "testing"

func TestThrottling(t *testing.T) {
	const stat = "usage_usec 5\nnr_periods 40\nnr_throttled 30\nthrottled_usec 7\n"
	for name, tt := range map[string]struct {
		files map[string]string
		want  uint64
	}{
		"nothing known": {nil, 0},
		"container":     {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/cpu.stat": stat}, 30},
		"no limit":      {map[string]string{"proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/cpu.stat": "usage_usec 5\n"}, 0},
		"a group above": {map[string]string{
			"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/cpu.stat": "nr_periods 9\nnr_throttled 1\n", "sys/fs/cgroup/a/cpu.stat": stat,
		}, 30},
		"version 1":          {map[string]string{"proc/self/cgroup": "3:cpu,cpuacct:/a\n0::/\n", "sys/fs/cgroup/cpu/a/cpu.stat": stat}, 30},
		"another controller": {map[string]string{"proc/self/cgroup": "3:cpuset:/a\n", "sys/fs/cgroup/cpu/a/cpu.stat": stat}, 0},
	} {
		root := t.TempDir()
		writeSystemFiles(root, tt.files)
		if periods, throttled := Throttling(root); throttled != tt.want || periods != tt.want*4/3 {
			t.Errorf("%s: %d of %d periods, want %d", name, throttled, periods, tt.want)
		}
	}
}
