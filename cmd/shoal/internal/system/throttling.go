package system

import (
	"os"
	"path"
	"slices"
	"strings"
)

// Throttling returns in how many periods of its processor limit this process's control group has run, and in how many of them
// it was held back. Of the group and its parents, the one that was held back most counts. Both are 0 without a limit, or if
// the system does not tell. root is where proc and sys are.
func Throttling(root string) (periods, throttled uint64) {
	groups, _ := os.ReadFile(path.Join(root, "proc/self/cgroup"))
	for line := range strings.Lines(string(groups)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 || parts[1] != "" && !slices.Contains(strings.Split(parts[1], ","), "cpu") {
			continue
		}
		mount := "sys/fs/cgroup" // version 2
		if parts[1] != "" {
			mount = "sys/fs/cgroup/cpu"
		}
		for group := parts[2]; ; group = path.Dir(group) {
			stat, _ := os.ReadFile(path.Join(root, mount, group, "cpu.stat"))
			if n := numberAfter("nr_throttled ", string(stat)); n > throttled {
				periods, throttled = numberAfter("nr_periods ", string(stat)), n
			}
			if group == "/" || group == "." {
				break
			}
		}
	}
	return periods, throttled
}
