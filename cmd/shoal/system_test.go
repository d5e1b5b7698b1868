package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func TestNoNodesOnWindows(t *testing.T) {
	t.Parallel()
	onWindows := func(args ...string) (int, string) {
		var out bytes.Buffer
		root := rootCommand()
		root.SetOut(&out)
		root.SetErr(&out)
		disableNodeCommands(root, "windows")
		return execute(t.Context(), root, args), out.String()
	}
	dir := filepath.Join(t.TempDir(), "data")
	for _, args := range [][]string{
		{"serve", "--data-dir", dir},
		{"dev", "--data-dir", dir},
		{"cluster", "recover", "--data-dir", dir, "--force"},
		{"fencing-agent", "--fencing-socket", dir},
	} {
		if code, out := onWindows(args...); code != cli.ExitUsage || !strings.Contains(out, "needs Linux or macOS") {
			t.Errorf("%v: exit code %d: %s", args, code, out)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused command has made the data directory")
	}
	for _, args := range [][]string{{"version"}, {"serve", "--help"}} {
		if code, out := onWindows(args...); code != 0 {
			t.Errorf("%v: exit code %d: %s", args, code, out)
		}
	}
}
