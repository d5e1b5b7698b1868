package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// This file tells a restart from the start of a copy: see DESIGN.md.

// copyAskInterval is how often a refused process asks again. That keeps it in the list of problems.
const copyAskInterval = time.Second

// arrival is how this process relates to the last one of its disk. noteArrival sets the fields that are not atomic.
type arrival struct {
	former storage.Site
	// isElsewhere: the former process had another machine or address, so it may still run.
	isElsewhere bool
	// hasSameAddr: this process advertises the address of the former one.
	hasSameAddr bool
	// isExpected: something says that the former process has ended.
	isExpected bool

	waits        atomic.Bool // the process takes no part in any group yet
	wasCalled    atomic.Bool // another node has reached it
	isAccepted   atomic.Bool // the directory has had this process
	siteDue      task.Signal // wakes recordSite
	stopsInOrder atomic.Bool
}

func (n *Node) noteArrival(id storage.Identity) {
	a, former := &n.arrival, id.Site
	a.former, a.hasSameAddr, a.siteDue = former, former.Addr == n.rpcAddr, task.NewSignal()
	host, port := splitAddr(former.Addr)
	ownHost, _ := splitAddr(n.rpcAddr)
	listenHost, _ := splitAddr(n.config.RPCAddr)
	sameMachine := host == ownHost && former.Machine == n.machineAddrs()
	a.isElsewhere = len(former.Others) > 0 && !(sameMachine && (a.hasSameAddr || n.config.tryListen(net.JoinHostPort(listenHost, port)) == nil))
	a.isExpected = former.Stopped || sameMachine || slices.Contains(n.config.MovedFrom, host)
	a.waits.Store(id.Copied != "" || a.isElsewhere)
}

// isUnreached reports whether the advertised address may still lead to the former process's machine, and not to this one.
func (a *arrival) isUnreached() bool { return a.isElsewhere && a.hasSameAddr && !a.wasCalled.Load() }

// serverOptions make a server set wasCalled, if that matters.
func (a *arrival) serverOptions() []grpc.ServerOption {
	if !a.isUnreached() {
		return nil
	}
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			a.wasCalled.Store(true)
			return handle(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			a.wasCalled.Store(true)
			return handle(srv, s)
		}),
	}
}

// callBack calls the node that has sent r at its advertised address, so that the sender learns whether that is its own.
func (n *Node) callBack(r *shoalpb.AnnounceRequest) {
	var info shoalpb.NodeInfo
	if info.UnmarshalVT(r.Info) != nil || info.Node == n.config.NodeID {
		return
	}
	n.pool.Redial(info.Node, raftnet.Data)
	n.tasks.Run(func(parent context.Context) {
		ctx, cancel := context.WithTimeout(parent, peers.AskTimeout)
		defer cancel()
		if peer, err := n.Links.Peers.Client(info.Node); err == nil {
			_, _ = peer.Hello(ctx, &shoalpb.HelloRequest{Space: true}) // only its arrival matters
		}
	})
}

// awaitPlace returns when this process may open its replicas, and so vote.
func (n *Node) awaitPlace(ctx context.Context) error {
	if !n.arrival.waits.Load() {
		return nil
	}
	if err := n.awaitTurn(ctx, n.firstBoot); err != nil {
		return err
	}
	n.arrival.waits.Store(false)
	n.updateMeta()
	return nil
}

// awaitTurn asks the directory's leader until that has no objection to a boot of this disk: no other process of the disk
// runs, and none has used the boot. While this process waits for its place, there may be no leader without it. It then
// goes on after one failure detection, if something speaks for a restart.
func (n *Node) awaitTurn(ctx context.Context, boot uint64) error {
	a, said := &n.arrival, ""
	say := func(level slog.Level, why string) {
		if why != said {
			said = why
			n.log.Log(ctx, level, "waiting to be accepted by the cluster", "reason", why)
			n.lifecycle.setPhase("waiting to be accepted by the cluster: " + why)
		}
	}
	began, silence := task.BootTime(), n.view.Detection.Silence()
	aloneAt := began + silence
	if a.former.Stopped && a.hasSameAddr {
		aloneAt = began
	}
	for pause := peers.RetryDelay; ctx.Err() == nil && n.announcedBoot.Load() < boot; pause = min(2*pause, announceMaxDelay) {
		asked, isElsewhere := task.BootTime(), a.isElsewhere && boot == n.firstBoot
		reply, err := n.askAnnounce(ctx, &shoalpb.NodeInfo{Node: n.config.NodeID, Disk: n.disk, Boot: boot},
			&shoalpb.AnnounceRequest{Look: true, Machine: n.machineAddrs(), Elsewhere: a.waits.Load() && !a.former.Stopped, CallBack: a.isUnreached()})
		hasLeader, copied := err == nil && !reply.NotLeader, n.dir.Identity().Copied
		if hasLeader || !a.hasSameAddr && !n.hasTriedJoin() { // join may lead to the originals
			aloneAt = task.BootTime() + silence
		}
		if !hasLeader {
			reply = nil
		}
		t := turn{
			reply: reply, boot: boot, isCopied: copied != "", waits: a.waits.Load(), isAlone: asked >= aloneAt,
			isElsewhere: isElsewhere, mayBeClone: !a.hasSameAddr && !a.isExpected, isUnreached: a.isUnreached(),
		}
		switch t.decide() {
		case goOn:
			return n.takeTurn(ctx, t)
		case endAsCopy:
			return errors.New(copied + copyAdvice)
		case endAsSuperseded:
			return n.superseded(reply.KnownBoot)
		case waitAsCopy:
			say(slog.LevelError, copied+copyAdvice)
			pause = copyAskInterval
		case waitForLeader:
		case waitForMovedFrom:
			say(slog.LevelError, n.moveAdvice())
		case waitAsTwin:
			say(slog.LevelError, reply.Error+copyAdvice)
			if reply.BadDisk {
				_ = n.dir.SetCopied(reply.Error) // a failed write ends the node
			}
		case waitAsTold:
			say(slog.LevelInfo, reply.Error)
		case waitForCall:
			if asked-began > silence {
				say(slog.LevelWarn, n.unreachedAdvice())
			}
		}
		task.Pause(ctx, pause)
	}
	return ctx.Err()
}

// takeTurn prepares the announcement, which reports an error of the leader's reply again.
func (n *Node) takeTurn(ctx context.Context, t turn) error {
	if t.reply == nil {
		return nil
	}
	if control.IsOfOldCluster(t.reply) {
		return oldClusterError("the directory's leader")
	}
	if a := &n.arrival; t.isElsewhere && !t.waits && !a.hasSameAddr && !a.former.Stopped {
		if err := n.checkEnds(ctx); err != nil {
			return err
		}
	}
	n.view.RaiseVersion(t.reply.Version) // so that the first announcement is complete
	return nil
}

func (n *Node) hasTriedJoin() bool {
	_, hasTried := n.gossip.Foreign("")
	return hasTried || len(n.config.Join) == 0
}

// checkEnds stops the node if the leader of a group knows that its disk has had more entries. Streams would show that only
// after this process has announced itself, and so has outdated the disk that has them.
func (n *Node) checkEnds(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, announceTimeout)
	defer cancel()
	groups := n.dir.Groups()
	return task.Parallel(len(groups), func(i int) error {
		if known, err := n.knownToLeader(ctx, groups[i]); err == nil && known > n.logEnd(groups[i]) {
			return n.outdate(n.describeEnd(groups[i], known))
		}
		return nil
	})
}

const copyAdvice = ". Switch this machine off. To use it, give it an empty data directory, and a node-id that no running node has"

func (n *Node) moveAdvice() string {
	host, _ := splitAddr(n.arrival.former.Addr)
	return fmt.Sprintf("this node last ran at %s and did not stop in order, and no majority can say that it has ended there. "+
		"If the cluster has moved and nothing runs at its former addresses, set moved-from: %s, as `shoal init --move` does", host, host)
}

func (n *Node) unreachedAdvice() string {
	return fmt.Sprintf("no other node reaches this machine (%s) at %s. If the others are stopped, start them: on Kubernetes, raise the number of pods again. "+
		"If it is a copy, switch it off. If it has a new address, change advertise-host: see `shoal init --move`", n.machineAddrs(), n.rpcAddr)
}
