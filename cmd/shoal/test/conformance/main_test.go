//test:package norace
//test:package chaos

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	// patience bounds every wait for something that must happen.
	patience = 10 * time.Second
	shards   = 4
)

// tenant is that of overTenantListener.
var tenant = &topic.Namespace{Tenant: "acme", Mountpoint: "acme/"}

func TestMain(m *testing.M) {
	envtest.ClearButSwitches()
	worldtest.Main(m)
}

type node = servertest.Process

// site is a cluster with a listener for each transport.
type site struct {
	cluster *servertest.Cluster
	nodes   []*node
	keys    keys
	rules   string // the file of access rules
	numbers atomic.Int32
}

func (at *site) nextNumber() int { return int(at.numbers.Add(1)) }

// addRule appends a line to the access rules, and has all nodes read them.
func (at *site) addRule(t testing.TB, line string) {
	f, err := os.OpenFile(at.rules, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := fmt.Fprintln(f, line); err != nil {
		t.Fatal(err)
	}
	for _, n := range at.nodes {
		n.Reload()
	}
}

// onCluster runs f in virtual time, on a new cluster whose leaders have settled: QoS 0 may be lost while they
// move. It has three nodes, or with SHOAL_CHAOS=long five, so that each node lacks some replicas.
func onCluster(t *testing.T, f func(*testing.T, *site), flags ...string) {
	worldtest.Run(t, func(t *testing.T) {
		s := &site{keys: newKeys(t), rules: filepath.Join(t.TempDir(), "rules.yaml")}
		s.addRule(t, "default: allow\nrules:\n- allow: [connect]")
		o := servertest.Options{
			Founders: 3, Flags: slices.Concat(s.keys.listenerFlags(), []string{fmt.Sprint("--shards=", shards), "--acl-rules=" + s.rules}, flags),
			// All strings of a CONNECT may have 65,535 bytes.
			Config: fmt.Sprintf("{max-will-bytes: off, limits: {max-connect-bytes: 1MiB}, listeners: [{name: own, addr: ':%d', tenant: %s}]}", ports[overTenantListener], tenant.Tenant),
		}
		if os.Getenv("SHOAL_CHAOS") == "long" {
			o.Founders = 5
		}
		s.cluster = servertest.NewCluster(t, o).Start()
		s.cluster.AwaitLeaders()
		s.nodes = s.cluster.Processes()
		f(t, s)
	})
}
