package gossip

import (
	"cmp"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/memberlist"
)

// Member is a living node as gossip sees it.
type Member struct{ Meta }

// entry is a living member.
type entry struct {
	meta    Meta
	hasMeta bool   // meta could be decoded
	arrival uint64 // order of arrival
	addr    string // the gossip "ip:port"
}

// table owns what this process says about itself, and what gossip says about the members. mu
// guards it. memberlist holds its own locks when it changes the table, so nobody calls
// memberlist, or waits, while holding mu.
type table struct {
	name    string // this process's name in memberlist
	process func(node string) (disk string, boot uint64)
	log     *slog.Logger

	mu            sync.Mutex
	meta          Meta
	encoded       []byte            // the encoding of meta
	members       map[string]*entry // by memberlist name, including this node's
	joined        uint64            // number of members that have ever joined
	loggedForeign map[string]bool   // nodes of other clusters already logged
	joinTried     bool              // all join targets have been tried once
}

// Members returns the living nodes of this cluster, including this one, sorted by node and
// then by arrival. For a node that Config.Process knows, it returns one process, preferably
// the one that Process returns. For other nodes it returns the process with the highest
// boot for each disk.
func (t *table) Members() []Member {
	var all []entry
	for _, e := range t.live() {
		disk, boot := "", uint64(0)
		if t.process != nil {
			disk, boot = t.process(e.meta.Node)
		}
		i := slices.IndexFunc(all, func(x entry) bool {
			return x.meta.Node == e.meta.Node && (disk != "" || x.meta.Disk == e.meta.Disk)
		})
		rank := func(x entry) int {
			switch {
			case x.arrival == 0: // this process
				return 3
			case x.meta.Disk == disk && x.meta.Boot == boot:
				return 2
			case x.meta.Disk == disk:
				return 1
			}
			return 0
		}
		if i < 0 {
			all = append(all, e)
		} else if cmp.Or(cmp.Compare(rank(e), rank(all[i])), cmp.Compare(e.meta.Boot, all[i].meta.Boot)) > 0 {
			all[i] = e
		}
	}
	return membersOf(all)
}

// Heard returns all living processes of this cluster that gossip has heard of. They are
// only hints.
func (t *table) Heard() []Member { return membersOf(t.live()) }

func membersOf(entries []entry) []Member {
	all := make([]Member, len(entries))
	for i, e := range entries {
		all[i] = Member{e.meta}
	}
	return all
}

// live returns this process and all others of this cluster whose metadata could be decoded,
// sorted by node and then by arrival. This process counts as the first to arrive.
func (t *table) live() []entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	live := []entry{{meta: t.meta}}
	for name, e := range t.members {
		if name != t.name && e.hasMeta && !t.isForeign(e.meta) {
			live = append(live, *e)
		}
	}
	slices.SortFunc(live, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.meta.Node, b.meta.Node), cmp.Compare(a.arrival, b.arrival))
	})
	return live
}

// markJoinTried notes that all join targets have been tried.
func (t *table) markJoinTried() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.joinTried = true
}

// Foreign returns the names of the living nodes that belong to other clusters, but not to those in former, sorted.
// looked is false until all join targets have been tried once.
func (t *table) Foreign(former string) (nodes []string, looked bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.members {
		if e.hasMeta && t.isForeign(e.meta) && !slices.Contains(strings.Fields(former), e.meta.ClusterID) {
			nodes = append(nodes, e.meta.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), t.joinTried
}

func (t *table) isForeign(m Meta) bool {
	return t.meta.ClusterID != "" && m.ClusterID != "" && t.meta.ClusterID != m.ClusterID
}

// setMeta replaces what this process says about itself.
func (t *table) setMeta(m Meta, encoded []byte) {
	t.mu.Lock()
	t.meta, t.encoded = m, encoded
	t.mu.Unlock()
	t.logForeign() // this node may only now know its own cluster
}

// set records a member that has arrived or changed.
func (t *table) set(n *memberlist.Node) {
	meta, err := decodeMeta(n.Meta)
	t.mu.Lock()
	e := t.members[n.Name]
	if e == nil {
		t.joined++
		e = &entry{arrival: t.joined}
		t.members[n.Name] = e
	}
	e.meta, e.hasMeta = meta, err == nil
	e.addr = net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
	t.mu.Unlock()
	if err != nil {
		t.log.Warn("cannot decode the metadata of a gossip member", "member", n.Name, "addr", n.Address(), "err", err)
	}
	t.logForeign()
}

// logForeign logs nodes of other clusters, each once.
func (t *table) logForeign() {
	var found []entry
	t.mu.Lock()
	for _, e := range t.members {
		if e.hasMeta && t.isForeign(e.meta) && !t.loggedForeign[e.meta.Node] {
			t.loggedForeign[e.meta.Node] = true
			found = append(found, *e)
		}
	}
	own := t.meta.ClusterID
	t.mu.Unlock()
	for _, e := range found {
		t.log.Error("a node of ANOTHER CLUSTER is in gossip and is not used: if it should join this one, it needs an empty data directory; else check join addresses and gossip keys",
			"peer", e.meta.Node, "addr", e.addr, "its cluster", e.meta.ClusterID, "this cluster", own)
	}
}

// remove forgets a member that has left or is dead.
func (t *table) remove(n *memberlist.Node) {
	t.mu.Lock()
	delete(t.members, n.Name)
	t.mu.Unlock()
}

// addresses returns the RPC addresses that the processes of a node announce, the newest
// process first.
func (t *table) addresses(node string) (addrs []string) {
	for _, e := range t.live() {
		if e.meta.Node == node && e.meta.RPCAddr != "" && !e.meta.Waits {
			addrs = slices.Insert(addrs, 0, e.meta.RPCAddr)
		}
	}
	return addrs
}

// heardAt returns the gossip IPs of those processes of a node that announce rpcAddr, each with the
// port of rpcAddr, the newest process first. It returns nil if the host of rpcAddr is an IP.
func (t *table) heardAt(node, rpcAddr string) (addrs []string) {
	host, port, err := net.SplitHostPort(rpcAddr)
	if err != nil || net.ParseIP(host) != nil {
		return nil
	}
	for _, e := range t.live() {
		if at, _, err := net.SplitHostPort(e.addr); err == nil && e.meta.Node == node && e.meta.RPCAddr == rpcAddr {
			addrs = slices.Insert(addrs, 0, net.JoinHostPort(at, port))
		}
	}
	return addrs
}

// ownAddr returns the gossip address that this node advertises.
func (t *table) ownAddr() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.members[t.name]; e != nil {
		return e.addr
	}
	return ""
}

// liveAddrs returns the gossip addresses of living members, including this node's.
func (t *table) liveAddrs() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	live := make(map[string]bool, len(t.members))
	for _, e := range t.members {
		live[e.addr] = true
	}
	return live
}
