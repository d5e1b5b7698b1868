package nodecmd

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

func runInit(t *testing.T, dir, args string) string {
	t.Helper()
	out, err := shoal(t.Context(), nil, append([]string{"init", "--dir=" + dir}, strings.Fields(args)...)...)
	if err != nil {
		t.Fatalf("init %s: %v", args, err)
	}
	return out
}

// filesBelow returns the contents of all files, by their paths from dir.
func filesBelow(dir string) map[string]string {
	files := map[string]string{}
	must(fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, path))
		files[path] = string(text)
		return err
	}))
	return files
}

// describeNode checks a node's folder as serve would, and returns its place in the cluster.
func describeNode(t *testing.T, folder string) string {
	t.Helper()
	file := filepath.Join(folder, "shoal.yaml")
	if out, err := shoal(t.Context(), nil, "config", "check", "--strict", file); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c, err := config.Load(pflag.NewFlagSet("", 0), []string{"SHOAL_CONFIG=" + file})
	must(err)
	return fmt.Sprintf("%s at %s on %q: %s %s %s %s, expects %d of %v", c.NodeID, c.AdvertiseHost, c.Host, c.MQTTSAddr, c.HTTPAddr, c.GossipAddr, c.RPCAddr, c.BootstrapExpect, c.Join)
}

func TestInitPlacesNodes(t *testing.T) {
	for _, tc := range []struct{ runs, folder, want string }{
		{"10.0.0.1 MQ2.example.org. 10.0.0.3", "mq2.example.org",
			`mq2.example.org at mq2.example.org on "": 0.0.0.0:8883 0.0.0.0:18083 0.0.0.0:7946 0.0.0.0:7947, expects 3 of [10.0.0.1:7946 10.0.0.3:7946]`},
		{"localhost localhost 127.0.0.1", "127.0.0.1-3",
			`127.0.0.1-3 at 127.0.0.1 on "": 127.0.0.1:8885 127.0.0.1:18085 127.0.0.1:7950 127.0.0.1:7951, expects 3 of [localhost:7946 localhost:7948]`},
		{"a b a", "a-2", `a-2 at a on "a": 0.0.0.0:8884 0.0.0.0:18084 0.0.0.0:7948 0.0.0.0:7949, expects 3 of [a:7946 b:7946]`},
		{"[2001:db8::1] 2001:db8::2 null", "2001-db8--1",
			`2001-db8--1 at 2001:db8::1 on "": [::]:8883 [::]:18083 [::]:7946 [::]:7947, expects 3 of [[2001:db8::2]:7946 null:7946]`},
		{"null", "null", `null at null on "": 0.0.0.0:8883 0.0.0.0:18083 0.0.0.0:7946 0.0.0.0:7947, expects 1 of []`},
		// A later node only joins: three of them must not create a second cluster.
		{"a b c; d", "d", `d at d on "": 0.0.0.0:8883 0.0.0.0:18083 0.0.0.0:7946 0.0.0.0:7947, expects 1 of [a:7946 b:7946 c:7946]`},
		{"localhost; localhost localhost", "localhost-2",
			`localhost-2 at localhost on "": 127.0.0.1:8884 127.0.0.1:18084 127.0.0.1:7948 127.0.0.1:7949, expects 1 of [localhost:7946]`},
	} {
		dir := t.TempDir()
		for args := range strings.SplitSeq(tc.runs, ";") {
			runInit(t, dir, args)
		}
		moved := filepath.Join(t.TempDir(), "elsewhere")
		must(os.Rename(filepath.Join(dir, tc.folder), moved))
		must(os.RemoveAll(dir))
		if got := describeNode(t, moved); got != tc.want {
			t.Errorf("init %s:\ngot  %s\nwant %s", tc.runs, got, tc.want)
		}
	}
}

func TestInitKeepsSecretsApart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	runInit(t, dir, "a b c --alias mqtt.example.org")
	runInit(t, dir, "d")
	files := filesBelow(dir)
	holders := map[string][]string{}
	for path, text := range files {
		holders[text] = append(holders[text], path)
		info, err := os.Stat(filepath.Join(dir, path))
		must(err)
		isSecret := strings.Contains(text, "PRIVATE KEY") || strings.Contains(text, files["token"]) || strings.Contains(text, files["gossip.key"]) ||
			strings.Contains(text, files["secrets.key"])
		if isSecret && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
	}
	for text, paths := range holders {
		if strings.Contains(text, "PRIVATE KEY") && len(paths) > 1 {
			t.Errorf("%v have the same key", paths)
		}
	}
	ca := x509.NewCertPool()
	ca.AppendCertsFromPEM([]byte(files["ca.crt"]))
	pair, err := tls.X509KeyPair([]byte(files["d/node.crt"]), []byte(files["d/node.key"]))
	must(err)
	for name, want := range map[string]bool{"d": true, "mqtt.example.org": true, "a": false} {
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: ca, DNSName: name}); (err == nil) != want {
			t.Errorf("the certificate of d as %s: %v", name, err)
		}
	}
}

func TestInitWritesOnlyWhatIsMissing(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a b c")
	for _, edited := range []string{"a/shoal.yaml", "a/rules.yaml", "rules.yaml", "env"} {
		must(os.WriteFile(filepath.Join(dir, edited), []byte("# mine\n"), 0o644))
	}
	before := filesBelow(dir)
	changedBy := func(args string) (changed []string) {
		runInit(t, dir, args)
		after := filesBelow(dir)
		for path := range after {
			if after[path] != before[path] {
				changed = append(changed, path)
			}
		}
		before = after
		slices.Sort(changed)
		return changed
	}
	if changed := changedBy("c b a"); changed != nil {
		t.Errorf("a second run has changed %v", changed)
	}
	must(os.Remove(filepath.Join(dir, "a/node.crt")))
	must(os.Remove(filepath.Join(dir, "a/node.key")))
	if changed := changedBy("a"); !slices.Equal(changed, []string{"a/node.crt", "a/node.key"}) {
		t.Errorf("a renewal has changed %v", changed)
	}
	want := []string{"d/ca.crt", "d/gossip.key", "d/node.crt", "d/node.key", "d/rules.yaml", "d/secrets.key", "d/shoal.yaml", "d/tokens", "nodes.yaml"}
	if changed := changedBy("d"); !slices.Equal(changed, want) || before["d/rules.yaml"] != "# mine\n" || before["d/gossip.key"] != before["a/gossip.key"] {
		t.Errorf("a new node has changed %v, or lacks the cluster's files", changed)
	}
}

func TestInitRefuses(t *testing.T) {
	for _, tc := range []struct{ first, remove, create, args, want string }{
		{args: "", want: "HOST... is missing"},
		{args: "a:1883", want: `HOST "a:1883": want a host name or an IP address, without a port`},
		{args: "a ../b", want: `HOST "../b": want a host name`},
		{args: "3", want: `HOST "3": want a host name`},
		{args: "a,b,c", want: "an argument of its own"},
		{args: "0.0.0.0", want: "at which clients and other nodes reach the machine"},
		{args: "a --alias *.example.org", want: `--alias "*.example.org": want a host name`},
		{args: "localhost b c", want: "other machines cannot reach localhost"},
		{args: "a a a-2", want: "the name a-2, which is taken"},
		{args: "token", want: "the name token, which is taken"},
		{args: "a b c d e f g h i j", want: "up to 9 nodes"},
		{args: "a --dir=", want: "--dir is empty"},
		{create: "env", args: "a", want: "env exists, but"},
		{first: "a b c", create: "d", args: "d", want: "d exists, but"},
		{first: "a b c", create: "nodes.yaml", args: "d", want: "restore that file"},
		{first: "a b c", remove: "nodes.yaml", args: "d", want: "env exists, but"},
		{first: "a b c", remove: "ca.key", args: "d", want: "ca.key is missing: put it back"},
		{first: "a b c", remove: "gossip.key", args: "d", want: "gossip.key is missing: put it back"},
		{args: "a --new-cluster", want: "name the kept folder with --dir"},
		{args: "--rotate add", want: "name the cluster's folder with --dir"},
		{args: "--rotate=", want: "want add, switch or finish"},
		{first: "a b c", args: "--rotate add a", want: "give it no HOST"},
		{first: "a b c", args: "--rotate switch", want: "it begins with --rotate add"},
		{first: "a b c", args: "--rotate finish", want: "it begins with --rotate add"},
		{first: "a b c", remove: "ca.key", args: "d --new-cluster", want: "ca.key is missing: put it back"},
		{first: "a b c", create: "d", args: "d --new-cluster", want: "d exists, but"},
		{first: "a b c", remove: "a/node.crt", args: "a", want: "only one of node.crt and node.key"},
	} {
		dir := t.TempDir()
		if tc.first != "" {
			runInit(t, dir, tc.first)
		}
		if tc.remove != "" {
			must(os.Remove(filepath.Join(dir, tc.remove)))
		}
		if tc.create != "" {
			must(os.WriteFile(filepath.Join(dir, tc.create), nil, 0o600))
		}
		before := filesBelow(dir)
		args := strings.Fields("init " + tc.args)
		if !strings.Contains(tc.args, "--dir") {
			args = append(args, "--dir="+dir)
		}
		_, err := shoal(t.Context(), nil, args...)
		if err == nil || !strings.Contains(err.Error(), tc.want) || tc.first == "" && !clitest.HasCode(err, cli.ExitUsage) {
			t.Errorf("init %s: %v; want %q", tc.args, err, tc.want)
		}
		if !maps.Equal(before, filesBelow(dir)) {
			t.Errorf("init %s has changed files", tc.args)
		}
	}
}

// TestInitEnv: a shell reads the file from any directory, whatever the path has in it.
func TestInitEnv(t *testing.T) {
	t.Chdir(t.TempDir())
	const name = `Ann's $HOME "x"`
	runInit(t, name, "a b")
	dir, err := filepath.Abs(name)
	must(err)
	out, err := exec.Command("sh", "-c", `cd / && . "$0/env" && echo "$SHOAL_API_ADDR $SHOAL_BROKER" && cat "$SHOAL_API_TOKEN_FILE"`, dir).CombinedOutput()
	if want := "https://a:18083,https://b:18083 mqtts://a:8883,mqtts://b:8883\n" + filesBelow(dir)["a/tokens"]; err != nil || string(out) != want {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestInitAddsNodesLikeTheFirst: a new cluster limits its devices, and its history only by age. A node for a cluster from
// release 0.4.0 gets the settings of that release.
func TestInitAddsNodesLikeTheFirst(t *testing.T) {
	dir := t.TempDir()
	expect := func(host, want string) {
		t.Helper()
		runInit(t, dir, host)
		c, err := config.Load(pflag.NewFlagSet("", 0), []string{"SHOAL_CONFIG=" + filepath.Join(dir, host, "shoal.yaml")})
		must(err)
		size, _ := c.Histories[0].MaxBytes.MarshalYAML()
		if got := fmt.Sprint(size, " ", c.Limits.Groups["devices"].PublishBytesRate, " ", c.Limits.Client.PublishBytesRate); got != want {
			t.Errorf("node %s has %s, want %s", host, got, want)
		}
	}
	expect("a", "unlimited 65536 0")
	expect("b", "unlimited 65536 0")
	must(os.WriteFile(filepath.Join(dir, "nodes.yaml"), []byte("{hosts: [a, b], founders: 1}"), 0o600))
	expect("c", "1GiB 0 0")
	expect("d", "1GiB 0 0")
}

// TestInitLetsSessionsExpireOnlyInNewClusters: a node that joins an older cluster ends no session that the others keep.
func TestInitLetsSessionsExpireOnlyInNewClusters(t *testing.T) {
	dir := t.TempDir()
	expect := func(host string, want time.Duration) {
		t.Helper()
		runInit(t, dir, host)
		c, err := config.Load(pflag.NewFlagSet("", 0), []string{"SHOAL_CONFIG=" + filepath.Join(dir, host, "shoal.yaml")})
		must(err)
		if got := time.Duration(c.Limits.Client.MaxSessionExpiry); got != want {
			t.Errorf("node %s has max-session-expiry %v, want %v", host, got, want)
		}
	}
	expect("a", 90*24*time.Hour)
	expect("b", 90*24*time.Hour)
	must(os.WriteFile(filepath.Join(dir, "nodes.yaml"), []byte("{hosts: [a, b], founders: 1, edition: 3}"), 0o600))
	expect("c", 0)
}
