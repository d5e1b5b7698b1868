package raftnet

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
)

// Each stream carries its sender's lineages of the group and of the directory. Two replicas whose lineages conflict
// refuse each other's requests, so neither votes for the other or counts in its quorum. Peers that send none are not checked.
const (
	lineageKey          = "shoal-lineage-bin"
	directoryLineageKey = "shoal-directory-lineage-bin"
)

// lineages has the lineage.Keeper of each group that this process has opened.
type lineages struct {
	keepers sync.Map // by group
}

// CheckLineage makes the Mux refuse replicas of another history. Call it before the group's Transport is opened.
func (l *lineages) CheckLineage(group uint32, k lineage.Keeper) { l.keepers.Store(group, k) }

func (l *lineages) keeper(group uint32) lineage.Keeper {
	k, _ := l.keepers.Load(group)
	keeper, _ := k.(lineage.Keeper)
	return keeper
}

var noLineage = new(lineage.Lineage)

func (l *lineages) ownLineage(group uint32) *lineage.Lineage {
	if k := l.keeper(group); k != nil {
		return k.Lineage()
	}
	return noLineage
}

// withLineages adds the metadata to the context of a new stream, and returns the last Start that it tells of.
func (l *lineages) withLineages(ctx context.Context, group uint32) (context.Context, lineage.Start) {
	own := l.ownLineage(group)
	return metadata.AppendToOutgoingContext(ctx, lineageKey, string(own.Append(nil)), directoryLineageKey, string(l.ownLineage(0).Append(nil))), own.Last()
}

func lineageFromMetadata(ctx context.Context, key string) *lineage.Lineage {
	if v := metadata.ValueFromIncomingContext(ctx, key); len(v) == 1 {
		if l, err := lineage.Parse([]byte(v[0])); err == nil {
			return l
		}
	}
	return noLineage
}

// sharesDirectory reports whether the boots that a stream's sender knows are of this server's history.
func (l *lineages) sharesDirectory(ctx context.Context) bool {
	return lineage.Conflict(l.ownLineage(0), lineageFromMetadata(ctx, directoryLineageKey)) == nil
}

// lineageCheck compares the sender of one incoming stream with this server, again whenever the own lineage has changed.
// If the sender begins a term, it opens new streams.
type lineageCheck struct {
	identity        *identity
	hello           hello
	theirs, checked *lineage.Lineage
}

func (i *identity) newLineageCheck(ctx context.Context, h hello) *lineageCheck {
	return &lineageCheck{identity: i, hello: h, theirs: lineageFromMetadata(ctx, lineageKey)}
}

// admit returns the error that ends the stream, if the histories differ. Call it after the group's Transport was found.
func (c *lineageCheck) admit() error {
	k := c.identity.keeper(c.hello.group)
	if k == nil || k.Lineage() == c.checked {
		return nil
	}
	c.checked = k.Lineage()
	proof := lineage.Conflict(c.checked, c.theirs)
	if proof == nil {
		return nil
	}
	k.Differs(c.hello.from)
	return c.identity.refusals.refuse(slog.LevelError, codes.FailedPrecondition, c.hello.from,
		fmt.Sprintf("%s and %s have DIFFERENT HISTORIES of group %d, as after a restore from snapshots of different times: %v", c.identity.self, c.hello.from, c.hello.group, proof))
}

// settle stores the leader's lineage when a request shows that it is committed. That precedes the answer, so every
// quorum that has acknowledged a command has a server which refuses the other history, also after a restart.
func (c *lineageCheck) settle(cmd, response any) error {
	req, ok := cmd.(*raft.AppendEntriesRequest)
	resp, ok2 := response.(*raft.AppendEntriesResponse)
	if !ok || !ok2 || c.checked == nil || resp.Term != req.Term || c.checked.Settled >= req.Term {
		return nil
	}
	if start := c.theirs.Last(); start.Term != req.Term || req.LeaderCommitIndex < start.Index {
		return nil
	}
	return c.identity.keeper(c.hello.group).Settle(c.theirs, req.Term)
}

// isOutdated reports whether this server's lineage has another last Start than the stream has told.
func (s *stream) isOutdated() bool { return s.identity.ownLineage(s.group).Last() != s.told }
