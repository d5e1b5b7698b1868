package scenario_test

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// importedFleet is a cluster whose users have passwords with a slow kind of hash. Each password is the user's name.
type importedFleet struct {
	*servertest.Cluster
	t     *testing.T
	names []string
}

func slowHashOf(password string) string {
	sum, err := pbkdf2.Key(sha256.New, password, []byte("salt"), 1, 32)
	must(err)
	return auth.PBKDF2Hash("sha256", 1, []byte("salt"), sum)
}

// startImportedFleet starts three nodes. security is their cluster-security, or empty for no TLS.
func startImportedFleet(t *testing.T, security string, devices int) *importedFleet {
	f, dir := &importedFleet{Cluster: newCluster(t, 3, "--config="+tempFile(t, "authentication: [{cluster: {}}]")), t: t}, t.TempDir()
	for _, m := range f.Machines() {
		if host, _, _ := net.SplitHostPort(m.Host.Addr(0)); security != "" {
			_, err := trust.Create(dir, []trust.Wanted{{Name: m.Name, Hosts: []string{host}}}, 24*time.Hour)
			must(err)
			m.Flags = []string{"--cluster-security=" + security, "--cluster-ca=" + filepath.Join(dir, "ca.crt"), "--gossip-key-file=" + filepath.Join(dir, "gossip.key"),
				"--cluster-cert=" + filepath.Join(dir, m.Name+".crt"), "--cluster-key=" + filepath.Join(dir, m.Name+".key")}
		}
	}
	f.Start()
	var records []types.UserRecord
	for i := range devices {
		name := fmt.Sprint("device-", i)
		f.names, records = append(f.names, name), append(records, types.UserRecord{Name: name, Hashes: []string{slowHashOf(name)}})
	}
	importUsers(t, f.Process(0), records...)
	return f
}

func importUsers(t *testing.T, p *node, records ...types.UserRecord) (note string) {
	t.Helper()
	body, err := json.Marshal(types.Import{Users: records, Replace: true})
	must(err)
	var answer types.Imported
	describe(t, p).ask(200, "POST", "/api/v1/users/import", string(body), &answer)
	return answer.Note
}

func (f *importedFleet) expectLogin(want packet.Code, node int, name, password string) {
	f.t.Helper()
	c := f.Process(node).Dial(packet.V5)
	defer c.Close()
	if got := c.TryConnect(asUser(name, password)).Code; got != want {
		f.t.Fatalf("%s with %q at node %d gets %v, want %v", name, password, node, got, want)
	}
}

// expectHashes logs users in at a node, and checks how many hashes that takes.
func (f *importedFleet) expectHashes(want, node int, names ...string) {
	f.t.Helper()
	hashed := func() (count int) {
		_, page := f.Process(node).Get("/metrics")
		_, value, _ := strings.Cut(page, "\nshoal_passwords_hashed_total ")
		_, err := fmt.Sscan(value, &count)
		must(err)
		return count
	}
	before := hashed()
	for _, name := range names {
		f.expectLogin(packet.CodeSuccess, node, name, name)
	}
	if got := hashed() - before; got != want {
		f.t.Fatalf("node %d hashes %d of %d passwords, want %d", node, got, len(names), want)
	}
}

// proofsOf asks a node as another one does.
func (f *importedFleet) proofsOf(node int) []users.SharedProof {
	p := f.Process(node)
	data, err := p.Node().Ask(f.t.Context(), p.Machine.Name, "login-proofs", nil)
	must(err)
	var answer users.Proofs
	must(json.Unmarshal(data, &answer))
	return answer.List
}

// TestPasswordIsHashedOnceInTheCluster: and not again after a failover or a rolling restart, only after a cold start.
func TestPasswordIsHashedOnceInTheCluster(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f := startImportedFleet(t, "require", 6)
		f.expectHashes(3, 0, f.names[:3]...)
		f.expectHashes(3, 1, f.names[3:]...)
		time.Sleep(time.Second)
		f.Machine(0).Kill()
		time.Sleep(10 * time.Second)
		f.expectHashes(0, 2, f.names...)
		f.expectLogin(packet.CodeBadUserNameOrPassword, 2, f.names[0], f.names[1])
		for i, m := range f.Machines() {
			must(m.Stop())
			f.Start()
			f.expectHashes(0, i, f.names...)
		}
		for _, m := range f.Machines() {
			m.Kill()
		}
		f.Start()
		time.Sleep(10 * time.Second)
		f.expectHashes(6, 0, f.names...)
	})
}

// TestSilentNodeDelaysNoLogin: nor does it keep the others from sharing, and it catches up afterwards.
func TestSilentNodeDelaysNoLogin(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f := startImportedFleet(t, "require", 2)
		var mends []func()
		for _, other := range f.Machines()[:2] {
			mends = append(mends, f.Net.Cut(other.Host, f.Machine(2).Host), f.Net.Cut(f.Machine(2).Host, other.Host))
		}
		time.Sleep(15 * time.Second)
		f.expectHashes(2, 0, f.names...)
		time.Sleep(5 * time.Second)
		f.expectHashes(0, 1, f.names...)
		for _, mend := range mends {
			mend()
		}
		eventually(t, "the node has the proofs", func() bool { return len(f.proofsOf(2)) == 2 })
	})
}

// TestProofIsVoidWithItsPassword: at once on all nodes, which then forget it. Before, it is nowhere but in their memory.
func TestProofIsVoidWithItsPassword(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		f := startImportedFleet(t, "require", 2)
		f.expectHashes(2, 0, f.names...)
		time.Sleep(time.Minute)
		seal := f.proofsOf(1)[0].Seal
		expectAbsent := func(where string, data []byte) {
			if bytes.Contains(data, seal) || bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString(seal))) {
				t.Errorf("%s has a proof", where)
			}
		}
		for _, p := range f.Processes() {
			expectAbsent("the log", []byte(p.Log.String()))
			for _, path := range []string{"/api/v1/users/export", "/api/v1/user?name=" + f.names[0], "/api/v1/backup"} {
				_, body := p.Get(path)
				expectAbsent(path, []byte(body))
			}
			must(filepath.WalkDir(p.Config.DataDir, func(path string, _ fs.DirEntry, _ error) error {
				data, _ := os.ReadFile(path) // a directory has none
				expectAbsent(path, data)
				return nil
			}))
		}
		importUsers(t, f.Process(0), types.UserRecord{Name: f.names[0], Hashes: []string{slowHashOf("new")}})
		for node := range 3 {
			f.expectLogin(packet.CodeBadUserNameOrPassword, node, f.names[0], f.names[0])
		}
		time.Sleep(time.Minute)
		for node := range 3 {
			if list := f.proofsOf(node); len(list) != 1 || list[0].User != f.names[1] {
				t.Errorf("node %d has %d proofs, want that of %s", node, len(list), f.names[1])
			}
		}
		f.expectLogin(packet.CodeSuccess, 1, f.names[0], "new")
	})
}

// TestProofsNeedMutualTLS: a node that accepts other connections keeps its proofs to itself.
func TestProofsNeedMutualTLS(t *testing.T) {
	skipIfShort(t)
	for _, security := range []string{"", "speak"} {
		worldtest.Run(t, func(t *testing.T) {
			f := startImportedFleet(t, security, 1)
			f.expectHashes(1, 0, f.names[0], f.names[0])
			time.Sleep(time.Second)
			f.expectHashes(1, 1, f.names...)
			if list := f.proofsOf(0); len(list) > 0 {
				t.Errorf("with %q a node gives its proofs away", security)
			}
		})
	}
}

// TestImportWarnsOfColdStart: only if the hashes take a time that matters.
func TestImportWarnsOfColdStart(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startUsersNode(t, t.TempDir(), "")
		for iterations, want := range map[int]string{101: "", 200_000: "1,000 devices take about 1m40s of one processor"} {
			var records []types.UserRecord
			for i := range 20 {
				records = append(records, types.UserRecord{Name: fmt.Sprint(i), Hashes: []string{auth.PBKDF2Hash("sha512", iterations, []byte("salt"), make([]byte, 64))}})
			}
			if note := importUsers(t, n.d, records...); !strings.Contains(note, want) || want == "" && note != "" {
				t.Errorf("%d iterations: %q, want %q", iterations, note, want)
			}
		}
	})
}
