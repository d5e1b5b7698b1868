package conformance

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// expectRefusal starts a node that must end by itself, with exit code 1 and these words in its error.
func expectRefusal(t *testing.T, m *servertest.Machine, words ...string) {
	t.Helper()
	p, err := m.Start()
	for end := time.Now().Add(patience); err == nil && time.Now().Before(end); err = p.Err() {
		time.Sleep(time.Millisecond)
	}
	if err == nil || cli.ExitCode(err) != cli.ExitFailed {
		t.Fatalf("the node has not failed with exit code 1: %v", err)
	}
	for _, word := range words {
		if said := cli.Plain(err); !strings.Contains(said, word) {
			t.Errorf("%q is not in\n%s", word, said)
		}
	}
}

func TestBadDataDirectory(t *testing.T) {
	for _, tc := range []struct {
		name  string
		spoil func(t *testing.T, dir string)
		flags []string
		says  []string
		// except may change: a state file is opened when its group is known. By
		// then the identity counts one more boot, and the directory's group, which
		// names the shards, may have voted.
		except []string
	}{
		{"of another node", nil, []string{"--node-id=other"}, []string{`"n1"`, `"other"`}, nil},
		{"of a newer format", func(t *testing.T, dir string) { rewrite(t, dir, "format", 99) }, nil, []string{"identity", "format 99", "newer version"}, nil},
		{"a flipped bit in the identity", func(t *testing.T, dir string) {
			change(t, filepath.Join(dir, "identity"), func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		}, nil, []string{"identity", "bad disk"}, nil},
		{"a flipped bit in the log", func(t *testing.T, dir string) { flip(t, dir, "log.seg") }, nil, []string{"log.seg", "bad disk"}, nil},
		{"a flipped bit in a shard's state", func(t *testing.T, dir string) { flip(t, dir, "state-1.db") }, nil, []string{"state-1.db", "bad disk"}, []string{"identity", "log.seg"}},
		{"a flipped bit in the directory's state", func(t *testing.T, dir string) { flip(t, dir, "state-0.db") }, nil, []string{"state-0.db", "bad disk"}, []string{"identity"}},
		{"without its log", func(t *testing.T, dir string) { os.Remove(filepath.Join(dir, "log.seg")) }, nil, []string{"log.seg", "missing"}, nil},
		{"without the identity", func(t *testing.T, dir string) { os.Remove(filepath.Join(dir, "identity")) }, nil, []string{"identity", "missing"}, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				_, m := usedMachine(t)
				dir := m.Disk.Dir()
				if m.Flags = tc.flags; tc.spoil != nil {
					tc.spoil(t, dir)
				}
				before := fingerprint(t, dir, tc.except...)
				expectRefusal(t, m, append(tc.says, dir)...)
				if after := fingerprint(t, dir, tc.except...); after != before {
					t.Errorf("the directory has changed:\n%s\nwas\n%s", after, before)
				}
			})
		})
	}
}

// What is wrong in the surroundings is told before a data directory is made, or changed.
func TestBadSurroundings(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, m := usedMachine(t)
		dir := t.TempDir()
		at := func(name string) string { return filepath.Join(dir, name) }
		host, _, _ := net.SplitHostPort(m.Host.Addr(0))
		_, created := trust.Create(dir, trust.EachOne([]string{host}), time.Hour)
		busy := m.Host.Addr(999)
		_, listening := c.Net.Stack(m.Host).Listen(busy)
		if err := errors.Join(created, listening, os.WriteFile(at("garbage"), []byte("this is no key\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
		before := fingerprint(t, m.Disk.Dir())
		for flag, says := range map[string]string{
			"--gossip-key-file=" + at("garbage"): at("garbage"),
			"--cluster-cert=" + at("garbage"):    "cluster-cert",
			"--cluster-ca=" + at("garbage"):      at("garbage"),
			"--rpc-addr=" + busy:                 busy,
			"--gossip-addr=" + busy:              busy,
			"--http-addr=" + busy:                busy,
			"--unix-socket=" + at("garbage"):     at("garbage"),
		} {
			for _, data := range []string{at("fresh"), m.Disk.Dir()} {
				m.Flags = []string{
					"--cluster-ca=" + at("ca.crt"), "--cluster-cert=" + at(host+".crt"), "--cluster-key=" + at(host+".key"),
					"--gossip-key-file=" + at("gossip.key"), "--data-dir=" + data, flag,
				}
				expectRefusal(t, m, says)
			}
			if _, err := os.Stat(at("fresh")); !errors.Is(err, fs.ErrNotExist) || fingerprint(t, m.Disk.Dir()) != before {
				t.Fatalf("%s: a data directory was made or changed", flag)
			}
		}
	})
}

// The second process says who has the directory, and the first goes on.
func TestDataDirectoryInUse(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=2")
		dir, second := c.Machine(0).Disk.Dir(), c.AddMachine()
		second.Flags = []string{"--node-id=n1", "--data-dir=" + dir}
		expectRefusal(t, second, fmt.Sprint("pid ", os.Getpid()), dir)
		fill(c.Process(0), 10)
	})
}

// A node of another cluster that finds ours, even with the name of one of our
// nodes, changes nothing here, and takes no clients.
func TestDataDirectoryOfAnotherCluster(t *testing.T) {
	onCluster(t, func(t *testing.T, at *site) {
		s, before := at.newScene(t, packet.V5, true, overTCP), members(at.nodes[1])
		_, used := usedMachine(t)
		m := at.cluster.AddMachine()
		m.Flags, m.Disk = []string{"--node-id=" + used.Name}, used.Disk
		foreign, err := m.Start()
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(patience)
		if err := foreign.Ready(); err == nil || !strings.Contains(err.Error(), "belongs to another cluster") {
			t.Errorf("its readiness: %v", err)
		}
		if foreign.Node().ClusterID() == s.here.Node().ClusterID() {
			t.Fatal("it changed its cluster")
		}
		for _, from := range s.nodes {
			for _, to := range s.nodes {
				sub := s.connect(to, "s", clean)
				sub.Subscribe(s.topic("a"), 1)
				s.connect(from, "p").Publish(s.topic("a"), "ours", 1)
				finish(sub, sub.ExpectPublish(s.topic("a"), "ours"))
			}
		}
		if after := members(s.nodes[1]); after != before {
			t.Errorf("the nodes were\n%s, now they are\n%s", before, after)
		}
		if got := len(foreign.Node().Status().Nodes); got != 1 {
			t.Errorf("%d nodes in the cluster of one", got)
		}
	})
}

func members(n *node) string {
	var b strings.Builder
	for _, x := range n.Node().Status().Nodes {
		fmt.Fprintf(&b, "%s/%s %t boot %d at %s\n", x.Node, x.Disk, x.Up, x.Boot, x.RPC)
	}
	return b.String()
}

// Whoever sends garbage in place of a CONNECT costs no entry in any log.
func TestGarbageReachesNoLog(t *testing.T) {
	onCluster(t, func(t *testing.T, at *site) {
		s := at.newScene(t, packet.V5, false, overTCP)
		applied := func() (entries uint64) {
			time.Sleep(2 * time.Second)
			for _, n := range at.nodes {
				for _, g := range n.Node().Status().Groups {
					if g.State == "Leader" { // a follower may apply the last entries of the start a second later
						entries += g.Applied
					}
				}
			}
			return entries
		}
		before := applied()
		s.sendGarbage(s.here)
		if after := applied(); before == 0 || after != before {
			t.Errorf("the leaders have applied %d entries, and before %d", after, before)
		}
	})
}

// sendGarbage opens connections that send what is no CONNECT, and closes them.
func (s *scene) sendGarbage(n *node) {
	connect := raw(0x10, s.head(2), text("c"))
	for i := range len(connect) - 1 { // cut anywhere, then closed from this side
		c := s.dial(n)
		c.WriteRaw([]byte(connect)[:i]...)
		c.Close()
	}
	for _, b := range []string{"GET / HTTP/1.1\r\n\r\n", raw(0x30, text("a"), "\x00"), raw(0x10, s.head(3), text("c")), raw(0x10, text("MQTT")), "\x10\xFF\xFF\xFF\x7F"} {
		c := s.dial(n)
		c.WriteRaw([]byte(b)...)
		if b[0] == 0x10 {
			c.Receive(mqtttest.Timeout) // a CONNACK, perhaps
		}
		c.Close()
	}
}
