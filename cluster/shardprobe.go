package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// shardProbe checks each shard once when a process starts. Clients are accepted when every shard has a leader that
// answers, whether this node has a replica or not: from then on they can publish and subscribe. If a shard loses its
// leader later, publishes wait. Clients are also accepted if a shard has no leader for longer than shardProbeTimeout: the
// disks of its replicas may be lost, and the clients of other shards must not be locked out. Safe for concurrent use.
type shardProbe struct {
	mu      sync.Mutex
	done    bool
	late    bool     // shardProbeTimeout is over
	shards  int      // how many there are
	missing []uint32 // ascending; empty until the directory has told how many shards there are
}

// err returns nil if all shards have been reached, and otherwise an error that names the
// missing ones.
func (p *shardProbe) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.done:
		return nil
	case len(p.missing) == 0:
		return errors.New("the shards have not been asked yet")
	}
	return fmt.Errorf("no leader yet of %s", p.names())
}

// names returns the names of the missing shards. Called with mu held.
func (p *shardProbe) names() string {
	names := make([]string, len(p.missing))
	for i, id := range p.missing {
		names[i] = raftgroup.Name(id)
	}
	return strings.Join(names, ", ")
}

// begin sets the shards to reach. It returns false if all have been reached before.
func (p *shardProbe) begin(shards int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return false
	}
	p.shards, p.late, p.missing = shards, false, p.missing[:0]
	for id := range uint32(shards) {
		p.missing = append(p.missing, id+1)
	}
	return true
}

// reached removes a shard from the missing ones.
func (p *shardProbe) reached(id uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.missing = slices.DeleteFunc(p.missing, func(missing uint32) bool { return missing == id })
	p.done = p.done || len(p.missing) == 0 || p.late
}

// stopWaiting lets clients in as soon as one shard has been reached, although others are missing. It returns
// the names of the missing ones, "" if there are none.
func (p *shardProbe) stopWaiting() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.late = true
	p.done = p.done || len(p.missing) < p.shards
	return p.names()
}

// run asks the leader of each shard until all have answered or ctx ends. It asks for retained
// messages: a leader answers that only if its leadership is confirmed and it has applied
// everything that was committed before its term.
func (p *shardProbe) run(ctx context.Context, shards int, registers *leader.Registers, log *slog.Logger) {
	if !p.begin(shards) {
		return
	}
	timeout := time.AfterFunc(shardProbeTimeout, func() {
		if missing := p.stopWaiting(); missing != "" {
			log.Error("some shards still have no leader: clients whose sessions are there are refused, and messages for them wait. If their disks are lost, see docs/operations.md", "shards", missing)
		}
	})
	defer timeout.Stop()
	var asking sync.WaitGroup
	for id := uint32(1); id <= uint32(shards); id++ {
		asking.Go(func() {
			if _, err := registers.ReadRetained(ctx, &shoalpb.RetainedRequest{Group: id, Filter: probeTopic}); err == nil {
				p.reached(id)
			}
		})
	}
	asking.Wait()
}

// probeTopic is a Topic Name that has no retained message, unless somebody uses this very name.
const probeTopic = "$shoal/nothing"
