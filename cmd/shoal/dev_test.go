package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/storage/durable"
)

const devNodes = 3

var devLine = regexp.MustCompile(`(?m)^node (\w)  mqtt 127\.0\.0\.1:(\d+)  http http://(\S+)  pid (\d+)$`)

// devReady returns the lines of ready nodes by name, the latest of each.
func devReady(said *buffer) (nodes map[string][]string, count int) {
	nodes = map[string][]string{}
	all := devLine.FindAllStringSubmatch(said.String(), -1)
	for _, m := range all {
		nodes[m[1]] = m[2:]
	}
	return nodes, len(all)
}

// runDev runs shoal dev on free ports until ctx ends.
func runDev(ctx context.Context, t *testing.T, said *buffer, flags ...string) error {
	root := rootCommand()
	root.SetOut(said)
	root.SetArgs(append([]string{"dev", "--base-port=0", "--data-dir=" + t.TempDir()}, flags...))
	err := root.ExecuteContext(ctx)
	if err != nil { // for a test that waits in vain
		fmt.Fprintln(said, err)
	}
	return err
}

func TestDev(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var said buffer
	result := make(chan error, 1)
	file := writeTestFile(t, "shoal.yaml", "histories: [{name: mine, topics: [t]}]")
	go func() { result <- runDev(ctx, t, &said, "--shards=1", "--restart-after=1ms", "--config="+file) }()
	count := 0
	eventually(t, "three nodes", &said, func() bool { _, count = devReady(&said); return count == devNodes })
	nodes, _ := devReady(&said)

	if out, err := shoal(testContext(t), nil, "history", "list", "--http-addr", nodes["a"][1]); !strings.Contains(out, "mine") {
		t.Errorf("the nodes lack the history of --config: %v\n%s", err, out)
	}

	victim, err := strconv.Atoi(nodes["c"][2])
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "node c again", &said, func() bool { _, count = devReady(&said); return count == devNodes+1 })
	if want := fmt.Sprintf("node c  pid %d  signal: killed; starting it again in 1ms\n", victim); !strings.Contains(said.String(), want) {
		t.Errorf("no %q in\n%s", want, &said)
	}
	eventually(t, "one cluster", &said, func() bool {
		out, _ := shoal(testContext(t), nil, "cluster", "members", "--http-addr", nodes["c"][1])
		return strings.Contains(out, "\na ") && strings.Contains(out, "\nb ")
	})

	stop()
	if err := <-result; err != nil {
		t.Errorf("after Ctrl-C: %v\n%s", err, &said)
	}
	nodes, _ = devReady(&said)
	for name, n := range nodes {
		if pid, _ := strconv.Atoi(n[2]); syscall.Kill(pid, 0) == nil {
			t.Errorf("node %s still runs", name)
		}
	}
}

func TestDevGivesUpWithANodeThatEndsByItself(t *testing.T) {
	t.Parallel()
	var said buffer
	err := runDev(testContext(t), t, &said, "--shards=none")
	if err == nil || !strings.Contains(err.Error(), "exited unexpectedly: exit status 2") {
		t.Error(err)
	}
	if !strings.Contains(said.String(), ` | shoal: --shards: "none": want a whole number`) {
		t.Errorf("no reason in\n%s", &said)
	}
}

// TestDevDemo: the sensors publish to all nodes, and stop with them.
//
//test:long
func TestDevDemo(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var said buffer
	result := make(chan error, 1)
	go func() {
		result <- runDev(ctx, t, &said, "--shards=1", "--demo")
	}()
	eventually(t, "the demo", &said, func() bool {
		_, ready := devReady(&said)
		return ready == devNodes && strings.Contains(said.String(), "6 presses publish")
	})
	nodes, _ := devReady(&said)
	eventually(t, "a reading", &said, func() bool {
		out, _ := shoal(testContext(t), nil, "sub", "-p", nodes["c"][0], "-t", "plant/line-2/press-6/data", "-C", "1")
		var r struct{ Temp float64 }
		return json.Unmarshal([]byte(out), &r) == nil && r.Temp >= 20
	})
	eventually(t, "the historian's session", &said, func() bool {
		out, _ := shoal(testContext(t), nil, "session", "list", "--http-addr", nodes["a"][1])
		return strings.Contains(out, "demo-historian")
	})
	ask := func(args string) (string, error) {
		return shoal(testContext(t), nil, append(strings.Fields(args), "--http-addr", nodes["a"][1])...)
	}
	if out, err := ask("session list --user historian"); !strings.Contains(out, "demo-historian") {
		t.Errorf("the historian has not logged in: %v\n%s", err, out)
	}
	if out, err := ask("rule check press-1 publish plant/line-1/press-2/data"); !hasCode(err, cli.ExitNo) {
		t.Errorf("a press may publish for another: %v\n%s", err, out)
	}
	if _, err := shoal(testContext(t), nil, "pub", "-p", nodes["a"][0], "-q", "1", "-t", "hello", "-n"); err != nil {
		t.Errorf("a visitor cannot publish: %v", err)
	}
	stop()
	if err := <-result; err != nil || strings.Contains(said.String(), "demo    the sensors will not") {
		t.Errorf("after Ctrl-C: %v\n%s", err, &said)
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
