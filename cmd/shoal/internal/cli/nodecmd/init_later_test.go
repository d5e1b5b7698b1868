package nodecmd

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// initNotes runs init, and returns what it prints to standard error.
func initNotes(t *testing.T, dir, args string) (string, error) {
	root, notes := rootCommand(), new(strings.Builder)
	root.SetErr(notes)
	_, err := clitest.Run(t.Context(), root, nil, append([]string{"init", "--dir=" + dir}, strings.Fields(args)...)...)
	return notes.String(), err
}

func sourceEnv(dir string) string {
	out, err := exec.Command("sh", "-c", `. "$0/env" && echo "$SHOAL_API_ADDR $SHOAL_BROKER $MINE"`, dir).Output()
	must(err)
	return strings.TrimSpace(string(out))
}

func removePair(dir, node string) {
	must(os.Remove(filepath.Join(dir, node, "node.crt")))
	must(os.Remove(filepath.Join(dir, node, "node.key")))
}

func TestInitAddsHostsToEnv(t *testing.T) {
	for _, tc := range []struct{ env, host, want, note string }{
		{"export SHOAL_API_ADDR=https://a:18083\nexport SHOAL_BROKER=mqtts://lb:1 # mine\nMINE=1", "d", "https://d:18083,https://a:18083 mqtts://d:8883,mqtts://lb:1 1", ""},
		{"SHOAL_API_ADDR=old\n  SHOAL_API_ADDR=\"x, y\"; MINE=2\n#SHOAL_API_ADDR=z\nSHOAL_BROKER=''\n", "2001:db8::1", "https://[2001:db8::1]:18083,x,y mqtts://[2001:db8::1]:8883 2", ""},
		{"SHOAL_API_ADDR=x,https://d:18083\nSHOAL_BROKER=mqtts://d:8883", "d", "https://d:18083,x mqtts://d:8883", ""},
		{"MINE=x\nSHOAL_API_ADDR=a,$MINE\nSHOAL_BROKER=b", "d", "a,x mqtts://d:8883,b x", "add https://d:18083 yourself"},
		{"SHOAL_API_ADDR=x\n", "d", "https://d:18083,x", "add mqtts://d:8883 yourself"},
		{"SHOAL_API_ADDR=x\nSHOAL_BROKER=y\n", "a", "x y", ""},
	} {
		dir := t.TempDir()
		runInit(t, dir, "a b c")
		must(os.WriteFile(filepath.Join(dir, "env"), []byte(tc.env), 0o600))
		notes, err := initNotes(t, dir, tc.host)
		if got := sourceEnv(dir); err != nil || got != tc.want || !strings.Contains(notes, tc.note) || (notes == "") != (tc.note == "") {
			t.Errorf("%q with %s: %v\ngot  %s\nwant %s\n%s", tc.env, tc.host, err, got, tc.want, notes)
		}
	}
}

// endAuthority lets the CA of a folder end after the given time.
func endAuthority(dir string, left time.Duration) {
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	must(err)
	ca := pair.Leaf
	ca.NotAfter = time.Now().Add(left)
	ca.Raw, err = x509.CreateCertificate(rand.Reader, ca, ca, ca.PublicKey, pair.PrivateKey)
	must(err)
	for _, folder := range []string{".", "a"} {
		must(os.WriteFile(filepath.Join(dir, folder, "ca.crt"), []byte(encodeCertificates([]*x509.Certificate{ca})), 0o644))
	}
}

func TestInitSaysWhenTheAuthorityEnds(t *testing.T) {
	const day = 24 * time.Hour
	for left, want := range map[time.Duration]string{900 * day: "", 20 * day: "last only 20 days instead of 825", -time.Minute: "expired on"} {
		dir := t.TempDir()
		runInit(t, dir, "a")
		endAuthority(dir, left)
		removePair(dir, "a")
		notes, err := initNotes(t, dir, "a")
		if err != nil {
			notes += err.Error()
		}
		if !strings.Contains(notes, want) || strings.Contains(notes, "--rotate add") == (want == "") || (err != nil) != (left < 0) {
			t.Errorf("with %v left: %v\n%s", left, err, notes)
		}
		_ = os.Remove(filepath.Join(dir, "a", "node.crt")) // as after a refused renewal
		for _, args := range []string{"--rotate add", "--rotate switch", "--rotate finish"} {
			runInit(t, dir, args)
		}
		if describeNode(t, filepath.Join(dir, "a")); time.Until(leafOf(dir, "a", "node").NotAfter) < 824*day {
			t.Errorf("with %v left, a rotation gives a short certificate", left)
		}
	}
}

// TestInitRotates: after each step all folders are valid, also those that are added or renewed meanwhile. A repeated step
// changes nothing.
func TestInitRotates(t *testing.T) {
	dir, foreign := t.TempDir(), t.TempDir()
	runInit(t, dir, "a b c")
	runInit(t, foreign, "x")
	old, added := filesBelow(dir), filesBelow(foreign)["ca.crt"]
	oldCA := filepath.Join(foreign, "old.crt")
	must(os.WriteFile(oldCA, []byte(old["ca.crt"]), 0o644))
	must(os.WriteFile(filepath.Join(dir, "b/ca.crt"), []byte(old["ca.crt"]+added), 0o644))
	hosts := []string{"a", "b", "c"}
	for i, step := range []string{"add", "switch", "add", "switch", "finish"} {
		runInit(t, dir, "--rotate "+step)
		if before := filesBelow(dir); step != "finish" {
			if runInit(t, dir, "--rotate "+step); !maps.Equal(before, filesBelow(dir)) {
				t.Errorf("a second %s changes files", step)
			}
		}
		if step == "add" {
			if _, err := initNotes(t, dir, "--rotate finish"); err == nil || !strings.Contains(err.Error(), "the next step is --rotate switch") {
				t.Errorf("finish after add: %v", err)
			}
		}
		removePair(dir, "a")
		hosts = append(hosts, string(rune('d'+i)))
		runInit(t, dir, "a "+hosts[len(hosts)-1])
		files := filesBelow(dir)
		for _, host := range hosts {
			describeNode(t, filepath.Join(dir, host))
			usesOld := isSignedBy(filepath.Join(dir, host, "node.crt"), oldCA)
			if usesOld != (step == "add") || strings.HasPrefix(files[host+"/gossip.key"], old["gossip.key"]) != usesOld {
				t.Errorf("after %s, %s uses the wrong secrets", step, host)
			}
			if strings.TrimSuffix(files[host+"/ca.crt"], added) != files["ca.crt"] || files[host+"/gossip.key"] != files["gossip.key"] {
				t.Errorf("after %s, %s lacks the cluster's files", step, host)
			}
		}
		if !strings.HasSuffix(files["b/ca.crt"], added) {
			t.Errorf("%s drops the operator's own CA", step)
		}
	}
	for path, text := range filesBelow(dir) {
		for _, name := range []string{"ca.crt", "ca.key", "gossip.key"} {
			if strings.Contains(text, old[name]) {
				t.Errorf("%s still has the old %s", path, name)
			}
		}
	}
	if readCertificates(oldCA)[0].Subject.String() == leafOf(dir, "ca").Subject.String() {
		t.Error("both CAs have the same name")
	}
}

func TestInitNotesAnotherAuthority(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	runInit(t, dir, "a")
	runInit(t, other, "a")
	must(os.Rename(filepath.Join(other, "ca.crt"), filepath.Join(dir, "a/ca.crt")))
	removePair(dir, "a")
	if notes, err := initNotes(t, dir, "a"); err != nil || !strings.Contains(notes, "would not start") {
		t.Errorf("%v\n%s", err, notes)
	}
}

// TestInitNewCluster: it also works after an attempt without the flag, and with a host of the lost cluster.
func TestInitNewCluster(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a b c --alias mqtt.example.org")
	if out := runInit(t, dir, "d"); !strings.Contains(out, "--new-cluster") {
		t.Errorf("adding a node does not name the flag:\n%s", out)
	}
	lost := filesBelow(dir)
	runInit(t, dir, "--new-cluster d a e")
	files := filesBelow(dir)
	if got := describeNode(t, filepath.Join(dir, "d")); !strings.HasSuffix(got, "expects 3 of [a:7946 e:7946]") {
		t.Error(got)
	}
	if files["e/ca.crt"] != lost["ca.crt"] || files["e/tokens"] != lost["token"] || leafOf(dir, "e", "node").VerifyHostname("mqtt.example.org") != nil {
		t.Error("the CA, the token or the alias has changed")
	}
	if files["_lost/a/shoal.yaml"] != lost["a/shoal.yaml"] || files["_lost/nodes.yaml"] != lost["nodes.yaml"] || files["b/shoal.yaml"] != "" {
		t.Error("the lost nodes are not put away")
	}
	if got := sourceEnv(dir); got != "https://d:18083,https://a:18083,https://e:18083 mqtts://d:8883,mqtts://a:8883,mqtts://e:8883" {
		t.Error(got)
	}
	if runInit(t, dir, "--new-cluster a d e"); !maps.Equal(files, filesBelow(dir)) {
		t.Error("a second run changes files")
	}
	runInit(t, dir, "--new-cluster f")
	if got := describeNode(t, filepath.Join(dir, "f")); !strings.HasSuffix(got, "expects 1 of []") {
		t.Error(got)
	}
}

// TestNewClusterNamesAddressesThatStay: the operator's own entries in env may lead to a cluster that still runs.
func TestNewClusterNamesAddressesThatStay(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a b c")
	if out, err := initNotes(t, dir, "--new-cluster d"); err != nil || strings.Contains(out, "still has") {
		t.Errorf("no address stays: %v\n%s", err, out)
	}
	must(clusterDir(dir).write("env", strings.Replace(filesBelow(dir)["env"], "https://d:", "https://mq1:18083,https://d:", 1), 0o644))
	if out, err := initNotes(t, dir, "--new-cluster e"); err != nil || !strings.Contains(out, "still has https://mq1:18083 in SHOAL_API_ADDR") {
		t.Errorf("the address that stays is not named: %v\n%s", err, out)
	}
}

// TestInitClosesRefusalsOnlyInNewClusters: a node that joins an older cluster refuses clients as the other nodes do.
func TestInitClosesRefusalsOnlyInNewClusters(t *testing.T) {
	for edition, want := range map[string]bool{"edition: 4": true, "edition: 3": true, "edition: 2": true, "edition: 1": false, "": false} {
		dir := t.TempDir()
		runInit(t, dir, "a b c")
		must(clusterDir(dir).write(planFile, strings.Replace(filesBelow(dir)[planFile], "edition: 4", edition, 1), 0o644))
		runInit(t, dir, "d")
		for node, want := range map[string]bool{"a": true, "d": want} {
			if text := filesBelow(filepath.Join(dir, node))["shoal.yaml"]; strings.Contains(text, "\ntemporary-refusal: close ") != want {
				t.Errorf("with %q, node %s has:\n%s", edition, node, text)
			} else if strings.Contains(text, "gateways: {") != (node == "a" || edition >= "edition: 3") {
				t.Errorf("with %q, node %s has the wrong groups:\n%s", edition, node, text)
			}
		}
	}
}
