package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/storage/durable"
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

// TestNodesEndWithDev: shoal dev leaves no nodes behind when it is killed, or its terminal is closed.
func TestNodesEndWithDev(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var said buffer
	dir := t.TempDir()
	// A node that logs could also be ended by its broken output.
	cmd := exec.CommandContext(t.Context(), program(t), "dev", "--base-port=0", "--shards=1", "--log-level=error", "--data-dir="+dir)
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "three nodes", &said, func() bool { _, count := devReady(&said); return count == devNodes })
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // reports the kill
	nodes, _ := devReady(&said)
	for name := range nodes {
		eventually(t, "the end of node "+name, &said, func() bool {
			lock, err := durable.Lock(filepath.Join(dir, name), false)
			return err == nil && lock.Close() == nil
		})
	}
}
