//test:package serial

package buildinfo

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

func TestVersion(t *testing.T) {
	for module, want := range map[string]string{
		"(devel)":                            Development,
		"v1.2.3":                             "v1.2.3",
		"v1.2.3-rc.1":                        "v1.2.3-rc.1",
		"v0.0.0-20261227101500-0123456789ab": Development + "+0123456789ab",
		"v0.3.1-0.20261227101500-0123456789ab+dirty": Development + "+0123456789ab.dirty",
	} {
		if got := versionOf(&debug.BuildInfo{Main: debug.Module{Version: module}}); got != want {
			t.Errorf("module %s: %s, want %s", module, got, want)
		}
	}
}

// TestNumbersAgree: the program, the chart, the change log and the table of releases have the same numbers.
func TestNumbersAgree(t *testing.T) {
	expect := func(file, want string) {
		t.Helper()
		if text, err := os.ReadFile("../../../../../" + file); !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (%v)", file, want, err)
		}
	}
	expect("helm/shoal/Chart.yaml", "\nversion: "+Development+"\nappVersion: \""+Development+"\"\n")
	expect("README.md", "/shoal:"+Development)
	expect("docs/kubernetes.md", "/shoal:"+Development)
	expect("docs/reference/upgrading.md", "| "+Development+" | main |")
	expect("CHANGELOG.md", "\n## "+Development+"\n")
	for _, r := range releasetest.All {
		expect("docs/reference/upgrading.md", fmt.Sprintf("| %s | `%s` | %d |", r.Version, r.Commit, r.LogEntries))
		expect("CHANGELOG.md", "\n## "+r.Version+"\n")
		for _, machine := range []string{"internal/state/shard", "directory"} {
			if _, err := os.Stat("../../../../../cluster/" + machine + "/testdata/releases/" + r.Version + ".gob.gz"); err != nil {
				t.Errorf("record release %s for package %s, as contributing.md says: %v", r.Version, machine, err)
			}
		}
		if Development == r.Version+"-dev" {
			t.Errorf("%s is released: raise Development", r.Version)
		}
	}
}
