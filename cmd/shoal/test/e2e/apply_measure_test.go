package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// BenchmarkMeasureApply applies and exports 10,000 and 100,000 users at three nodes, from a table and from YAML.
// With one changed user, the larger fleet may take 5 s, and ten times as long as the smaller one.
func BenchmarkMeasureApply(b *testing.B) {
	var oneChanged []time.Duration
	for _, count := range []int{10_000, 100_000} {
		b.Run(strconv.Itoa(count), func(b *testing.B) { oneChanged = append(oneChanged, measureApply(b, count)) })
	}
	if len(oneChanged) == 2 && oneChanged[1] > min(5*time.Second, 10*oneChanged[0]) {
		b.Errorf("one changed user takes %v among 10,000, and %v among 100,000", oneChanged[0], oneChanged[1])
	}
}

// measureApply returns the time for one changed user, in the slower kind of file.
func measureApply(t testing.TB, count int) (oneChanged time.Duration) {
	_, o := serveWithClusterUsers(t, 3)
	timed := func(what, want string, args ...string) (string, time.Duration) {
		start := time.Now()
		out := o.run(0, want, "", args...)
		took := time.Since(start)
		t.Logf("%s: %v", what, took.Round(time.Millisecond))
		return out, took
	}
	table := []byte("user,groups,client_id\n")
	for i := range count {
		table = fmt.Appendf(table, "device-%07d,site-%d,device-%07[1]d\n", i*7919%count, i%100)
	}
	plant := scratchFile(t, "plant.yaml", "users: [{table: fleet.csv, groups: devices}]\ngroups: [{name: devices, rules: [{allow: publish, topics: 'plant/%u/#'}]}]\n")
	fleet := filepath.Join(filepath.Dir(plant), "fleet.csv")
	must(t, os.WriteFile(fleet, table, 0o600))
	timed("the first apply", fmt.Sprint(count+1, " created"), "apply", plant, "--prune")

	one := fmt.Sprintf("0 created, 1 changed, 0 deleted, %d unchanged", count)
	must(t, os.WriteFile(fleet, bytes.Replace(table, []byte("site-7,"), []byte("site-8,"), 1), 0o600))
	_, fromTable := timed("one changed, in a table", one, "apply", plant, "--prune")
	export, _ := timed("the export", "device-0000001", "export")
	must(t, os.WriteFile(plant, []byte(strings.Replace(export, "site-7]", "site-8]", 1)), 0o600))
	_, fromYAML := timed("one changed, in YAML", one, "apply", plant, "--prune")
	return max(fromTable, fromYAML)
}
