package nodecmd

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInitMoves(t *testing.T) {
	const subnet = "--move 10.0.0.1=10.9.0.1,10.0.0.2=10.9.0.2 --move 10.0.0.3=10.9.0.3"
	for _, tc := range []struct {
		name       string
		runs       []string
		host, join string // of the first node
		from       string
	}{
		{"a subnet", []string{subnet}, "10.9.0.1", "10.9.0.2:7946, 10.9.0.3:7946, 10.0.0.2:7946, 10.0.0.3:7946", "10.0.0.1"},
		{"after a try with the new hosts", []string{"10.9.0.1 10.9.0.2 10.9.0.3", subnet}, "10.9.0.1", "10.9.0.2:7946, 10.9.0.3:7946, 10.0.0.2:7946, 10.0.0.3:7946", "10.0.0.1"},
		{"two swap", []string{"--move 10.0.0.1=10.0.0.2,10.0.0.2=10.0.0.1"}, "10.0.0.2", "10.0.0.1:7946, 10.0.0.3:7946", "10.0.0.1"},
		{"twice", []string{subnet, "--move 10.9.0.1=MQ1.example.org"}, "mq1.example.org", "10.9.0.2:7946, 10.9.0.3:7946, 10.0.0.2:7946, 10.0.0.3:7946", "10.0.0.1, 10.9.0.1"},
		{"and back", []string{"--move 10.0.0.1=10.9.0.1", "--move 10.9.0.1=10.0.0.1"}, "10.0.0.1", "10.0.0.2:7946, 10.0.0.3:7946", "10.9.0.1"},
		{"another node", []string{"--move 10.0.0.3=2001:db8::3"}, "10.0.0.1", `10.0.0.2:7946, "[2001:db8::3]:7946", 10.0.0.3:7946`, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			runInit(t, dir, "10.0.0.1 10.0.0.2 10.0.0.3")
			file := filepath.Join(dir, "10.0.0.1", "shoal.yaml")
			edited := strings.Replace(filesBelow(dir)["10.0.0.1/shoal.yaml"], "join: [10.0.0.2:7946, 10.0.0.3:7946]", "join:\n- 10.0.0.2:7946\n- 10.0.0.3:7946", 1)
			must(os.WriteFile(file, []byte("\ufeff"+strings.ReplaceAll(edited+"shards: 4 # mine", "\n", "\r\n")), 0o644))
			for _, args := range tc.runs {
				runInit(t, dir, args)
			}
			files := filesBelow(dir)
			text := files[tc.host+"/shoal.yaml"]
			for _, line := range []string{"node-id: 10.0.0.1", "advertise-host: " + tc.host, "join: [" + tc.join + "]\nbootstrap-expect: 3", "shards: 4 # mine"} {
				if !strings.Contains(text, "\n"+line+"\n") && !strings.HasSuffix(text, line) {
					t.Errorf("no line %q in\n%s", line, text)
				}
			}
			if strings.Contains(text, "moved-from") != (tc.from != "") || tc.from != "" && !strings.Contains(text, "\nmoved-from: ["+tc.from+"]\n") {
				t.Errorf("want moved-from %q in\n%s", tc.from, text)
			}
			if err := leafOf(dir, tc.host, "node").VerifyHostname(tc.host); err != nil {
				t.Error(err)
			}
			if env := sourceEnv(dir); strings.Count(env, "https://") != 3 || !strings.Contains(env, "https://"+tc.host+":18083") {
				t.Errorf("env has %s", env)
			}
			configs, _ := filepath.Glob(filepath.Join(dir, "*", "shoal.yaml"))
			if len(configs) != 3 {
				t.Errorf("the nodes have %v", configs)
			}
			for _, config := range configs {
				describeNode(t, filepath.Dir(config))
			}
			if runInit(t, dir, tc.host); !maps.Equal(files, filesBelow(dir)) {
				t.Error("init does not know the node by its new host")
			}
		})
	}
}

func TestInitEndsInterruptedMove(t *testing.T) {
	const swap = "--move a=b,b=a"
	for _, hasNewPlan := range []bool{false, true} {
		dir := t.TempDir()
		runInit(t, dir, "a b c")
		oldPlan := filesBelow(dir)[planFile]
		runInit(t, dir, swap)
		want, next := filesBelow(dir), "a"
		must(os.Rename(filepath.Join(dir, "a"), filepath.Join(dir, movingPrefix+"b")))
		if !hasNewPlan {
			must(os.Rename(filepath.Join(dir, "b"), filepath.Join(dir, movingPrefix+"a")))
			must(os.WriteFile(filepath.Join(dir, planFile), []byte(oldPlan), 0o644))
			next = swap
		}
		runInit(t, dir, next)
		for _, host := range []string{"a", "b"} {
			if got := filesBelow(dir)[host+"/shoal.yaml"]; got != want[host+"/shoal.yaml"] || leafOf(dir, host, "node").VerifyHostname(host) != nil {
				t.Errorf("after init %s, %s has a wrong certificate or configuration:\n%s", next, host, got)
			}
		}
	}
}

func TestInitRefusesMoves(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a b old")
	runInit(t, dir, "--move old=c")
	must(os.Mkdir(filepath.Join(dir, "notes"), 0o700))
	files := filesBelow(dir)
	for args, want := range map[string]string{
		"--move a":           "want OLD=NEW",
		"old":                "has moved to c has kept the name old",
		"--move a=notes":     "notes exists",
		"--move a=token":     "which is taken",
		"--move=":            "is empty",
		"--move a=x b=y":     "separate several moves by commas",
		"--move a=x,b=x":     "each host once",
		"--move a=x:1":       "without a port",
		"--move x=y":         "no node has the host x, only a, b, c",
		"--move a=b":         "node b has the host b",
		"--move a=localhost": "all hosts on loopback, or none",
	} {
		if _, err := initNotes(t, dir, args); err == nil || !strings.Contains(err.Error(), want) || !maps.Equal(files, filesBelow(dir)) {
			t.Errorf("%s: %v, want %q and no change", args, err, want)
		}
	}
	if _, err := initNotes(t, t.TempDir(), "--move a=x"); err == nil || !strings.Contains(err.Error(), "nodes.yaml is missing") {
		t.Errorf("in an empty folder: %v", err)
	}
}
