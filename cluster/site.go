package cluster

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// This file records on the disk where its process runs, for arrival.go.

// recordSite brings the disk's site up to date whenever the cluster has accepted this process or its nodes have changed.
func (n *Node) recordSite(ctx context.Context) {
	for recorded, machine := n.arrival.former, ""; ; {
		select {
		case <-n.arrival.siteDue:
		case <-ctx.Done():
			return
		}
		if !n.arrival.isAccepted.Load() {
			continue
		}
		if machine == "" {
			machine = n.machineAddrs()
		}
		p := storage.Site{Addr: n.rpcAddr, Machine: machine, Others: n.otherAddrs()}
		if len(p.Others) == 0 {
			p = storage.Site{}
		}
		if recorded.Stopped || p.Addr != recorded.Addr || p.Machine != recorded.Machine || !maps.Equal(p.Others, recorded.Others) {
			_ = n.dir.SetSite(p) // a failed write ends the node through diskFailed
			recorded = p
		}
	}
}

// otherAddrs returns the addresses that the directory has for the other nodes.
func (n *Node) otherAddrs() map[string]string {
	addrs := map[string]string{}
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Info.Node != n.config.NodeID && x.Info.RpcAddr != "" {
				addrs[x.Info.Node] = x.Info.RpcAddr
			}
		}
	})
	return addrs
}

// recordStop records an orderly stop, once no replica is open. Without the record the next start may have to wait.
func (n *Node) recordStop() {
	p := n.dir.Identity().Site
	if n.arrival.stopsInOrder.Load() && n.arrival.isAccepted.Load() && n.Live() == nil && len(p.Others) > 0 {
		n.diskOpen.Store(false)
		p.Stopped = true
		if err := n.dir.SetSite(p); err != nil {
			n.log.Warn("could not record that this node has stopped in order", "err", err)
		}
	}
}

// machineAddrs returns IP addresses that a copy of this machine would not have. If they differ for another reason, a
// start only takes longer.
func (n *Node) machineAddrs() string {
	host, _ := splitAddr(n.listener.Addr().String())
	if ip, err := netip.ParseAddr(host); err == nil && !ip.IsUnspecified() {
		return host
	}
	advertised, _ := splitAddr(n.rpcAddr)
	all, _ := net.InterfaceAddrs() // without them, only the advertised address tells machines apart
	return chooseAddrs(all, advertised)
}

// chooseAddrs returns the advertised host if the machine has that address, or if it has none beyond its links. Otherwise
// it lists those of IPv4 if there are any, because those of IPv6 are often temporary.
func chooseAddrs(all []net.Addr, advertised string) string {
	var v4, v6 []string
	for _, a := range all {
		prefix, _ := netip.ParsePrefix(a.String())
		switch ip := prefix.Addr(); {
		case ip.String() == advertised:
			return advertised
		case !ip.IsGlobalUnicast():
		case ip.Is4():
			v4 = append(v4, ip.String())
		default:
			v6 = append(v6, ip.String())
		}
	}
	for _, list := range [][]string{v4, v6} {
		if len(list) > 0 {
			slices.Sort(list)
			return strings.Join(list, " ")
		}
	}
	return advertised
}

func splitAddr(addr string) (host, port string) {
	host, port, _ = net.SplitHostPort(addr)
	return host, port
}

// duplicateMemory is how long a process that has tried to be this node is reported. maxDuplicates bounds their number.
const (
	duplicateMemory = 15 * time.Second
	maxDuplicates   = 16
)

// duplicates has the addresses of other processes that try to be this node. Safe for concurrent use.
type duplicates struct {
	mu     sync.Mutex
	seenAt map[string]time.Duration
}

func (d *duplicates) note(addr string) {
	isFull := len(d.recent()) >= maxDuplicates
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seenAt == nil {
		d.seenAt = map[string]time.Duration{}
	}
	if _, isKnown := d.seenAt[addr]; isKnown || !isFull {
		d.seenAt[addr] = task.BootTime()
	}
}

func (d *duplicates) recent() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.seenAt, func(_ string, at time.Duration) bool { return task.BootTime()-at > duplicateMemory })
	return slices.Sorted(maps.Keys(d.seenAt))
}
