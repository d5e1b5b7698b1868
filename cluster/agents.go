package cluster

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/shoalmq/shoal/cluster/fencing"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
)

// openFencing provides for agents, which tell the cluster when this process is killed.
func (n *Node) openFencing() error {
	switch {
	case n.config.FencingSocket != "":
		s, err := fencing.Listen(n.config.FencingSocket, n.describeProcess)
		if err != nil {
			return fmt.Errorf("listen for fencing agents (fencing-socket): %w", err)
		}
		n.fencing.Store(s)
	case n.config.FencingAgents != nil:
		n.tasks.Run(n.startAgents)
	}
	return nil
}

// startAgents waits until an agent would have something to report, and somebody to report it to.
func (n *Node) startAgents(ctx context.Context) {
	select {
	case <-n.accepted:
	case <-ctx.Done():
		return
	}
	for changed := n.view.Changed.Next(); len(n.describeProcess().Others) == 0; changed = n.view.Changed.Next() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	n.fencing.Store(fencing.Serve(n.config.FencingAgents, func() fencing.Process {
		p := n.describeProcess()
		for _, file := range []*string{&p.Secrets.CAFile, &p.Secrets.CertFile, &p.Secrets.KeyFile, &p.Secrets.GossipKeyFile} {
			if path, err := filepath.Abs(*file); err == nil && *file != "" { // the agent leaves the working directory
				*file = path
			}
		}
		return p
	}))
}

// noteAccepted records a boot that the directory has accepted from this process.
func (n *Node) noteAccepted(boot uint64) {
	if n.acceptedBoot.Swap(boot) == 0 {
		close(n.accepted)
	}
	if s := n.fencing.Load(); s != nil {
		s.Update()
	}
}

// describeProcess returns what an agent reports if this process ends now. Any other boot than an accepted one may
// belong to a living process of which this one is a copy.
func (n *Node) describeProcess() fencing.Process {
	boot := n.acceptedBoot.Load()
	if boot == 0 {
		return fencing.Process{}
	}
	p := fencing.Process{Node: n.config.NodeID, Boot: boot, Cluster: n.lifecycle.clusterID(), Others: make(map[string]string), Secrets: n.config.Trust.Files()}
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Info.Node != p.Node {
				p.Others[x.Info.Node] = x.Info.RpcAddr
			}
		}
	})
	for node, addr := range p.Others {
		if addr != "" {
			continue
		}
		// A founding member has no address in the directory until it has announced itself, but it may lead next.
		if addrs, err := n.book.Resolve(node); err == nil {
			p.Others[node] = addrs[0]
		}
	}
	return p
}
