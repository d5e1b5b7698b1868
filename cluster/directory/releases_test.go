package directory

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/network/compat"
	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var recordRelease = flag.String("record", "", "VERSION,COMMIT,FORMAT of a release: TestReleasesComputeTheSame first makes its recording")

// TestReleasesComputeTheSame: during a rolling upgrade, replicas of an earlier release apply the same entries. For each of
// them, all must get the same state, answers and effects.
func TestReleasesComputeTheSame(t *testing.T) {
	if *recordRelease != "" {
		release, job := recordtest.ParseRelease(t, *recordRelease), recordtest.Job{Machine: "directory", Ignored: []string{"Err"}}
		for seed := range uint64(40) {
			job.Logs = append(job.Logs, seededLog(t, seed, release.Format))
		}
		recordtest.Record(t, release, job)
	}
	for _, r := range recordtest.Read(t) {
		t.Run(r.Version, func(t *testing.T) {
			for _, l := range r.Logs {
				if err := recordtest.Compare(New(), l, r.Fields); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// TestEveryRuleMatters: the recordings show if a rule begins one release too early or too late.
func TestEveryRuleMatters(t *testing.T) {
	open := func(rulesOf func(uint32) rules) recordtest.Machine[Result, Effects] {
		m := New()
		m.rulesOf = rulesOf
		return m
	}
	for _, flip := range recordtest.Unnoticed(recordtest.Newest(t), recordtest.Flips(recordtest.Formats(), rulesOf), open) {
		t.Errorf("no recorded log depends on %v: let seededLog reach it, and record again", flip)
	}
}

// logWriter makes random proposals that mostly fit the state of m.
type logWriter struct {
	*rand.Rand
	m *Machine
	// newest is the format of the release.
	newest uint32
	// planned are the proposals that come before the random ones.
	planned []*shoalpb.Proposal
}

func oneOf[T any](x *logWriter, of ...T) T { return of[x.IntN(len(of))] }

// seededLog returns a log for a release with the format newest. Its cluster may be born with an older one.
func seededLog(t *testing.T, seed uint64, newest uint32) recordtest.Log {
	x, l := &logWriter{Rand: rand.New(rand.NewPCG(seed, uint64(newest))), m: New(), newest: newest}, recordtest.Log{Name: fmt.Sprint("seed ", seed)}
	known := recordtest.Formats()[:slices.Index(recordtest.Formats(), newest)+1]
	birth := &shoalpb.Birth{ClusterId: "c", Shards: 3, Version: known[int(seed)%len(known)], Members: []*shoalpb.NodeDisk{{Node: "x", Disk: "d1"}, {Node: "y", Disk: "d1"}}}
	x.planned = []*shoalpb.Proposal{{Birth: birth}}
	if int(seed) < len(known) { // once in each format, a node that has run is recovered
		x.planned = append(x.planned,
			&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{Node: "x", Disk: "d1", Boot: 1, Version: birth.Version}}},
			&shoalpb.Proposal{Recover: &shoalpb.Recover{ClusterId: "r", Server: birth.Members[0], Shards: 3, Kept: []uint32{1}}},
		)
	}
	for len(l.Entries) < 80 {
		p := x.proposal()
		index := x.m.Applied() + 1
		e := &shoalpb.Entry{Format: max(x.m.Version(), birth.Version), ClockMs: 10 * index, Proposals: []*shoalpb.Proposal{p}}
		if p.RaiseVersion != nil {
			e.Format = newest
		}
		data, err := compat.Downgrade(e.Format, e, encode(e))
		if err != nil || proto.Unmarshal(data, e) != nil || Check(e) != nil {
			continue
		}
		if _, err := x.m.Apply(index, e, nil); err != nil {
			t.Fatal(err)
		}
		l.Add(recordtest.Entry{Index: index, Data: data}, e.Format)
	}
	return l
}

func (x *logWriter) proposal() *shoalpb.Proposal {
	if len(x.planned) > 0 {
		p := x.planned[0]
		x.planned = x.planned[1:]
		return p
	}
	node, disk := oneOf(x, "x", "y", "z"), oneOf(x, "d1", "d1", "d1", "d2")
	boot, group := x.m.MinBoot(node)+x.Uint64N(2), 1+x.Uint32N(x.m.Shards())
	switch x.IntN(25) {
	case 0, 1, 2:
		origin, _ := x.m.Origin(node)
		info := &shoalpb.NodeInfo{Node: node, Disk: disk, Boot: boot, Version: oneOf(x, x.m.Version(), x.newest)}
		return &shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: info, Resumes: oneOf(x, origin, origin, origin, 0, 1)}}
	case 3, 14, 15:
		if n := x.m.nodes[node]; n != nil && x.IntN(4) > 0 {
			boot = n.Info.Boot
		}
		return &shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: node, Boot: boot, Keep: x.IntN(3) > 0}}
	case 4:
		return &shoalpb.Proposal{SetNode: &shoalpb.SetNode{
			Node: node, Drained: oneOf(x, false, true), Leaving: oneOf(x, false, true), Readmit: oneOf(x, false, true), Retired: oneOf(x, false, true),
		}}
	case 5:
		return &shoalpb.Proposal{RemoveNode: &shoalpb.RemoveNode{Node: node, Disk: disk}}
	case 6, 7:
		return &shoalpb.Proposal{Place: &shoalpb.Place{Group: group, Version: x.m.placement[group-1].Version - x.Uint64N(4)/3, Replicas: []string{node + "/" + disk}}}
	case 8:
		ban := &shoalpb.Ban{Client: node, SinceMs: 100 + x.Uint64N(100), UntilMs: oneOf[uint64](x, 0, 150, 300)}
		return &shoalpb.Proposal{SetBan: &shoalpb.SetBan{Ban: ban, Lift: x.IntN(4) == 0}}
	case 9:
		return oneOf(x,
			&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: x.m.Shards() + 1}},
			&shoalpb.Proposal{SetReplicas: &shoalpb.SetReplicas{Replicas: oneOf[uint32](x, 3, 5)}},
		)
	case 10:
		if c := x.m.activeTransfer; c != nil {
			return &shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: c.Number, Step: oneOf(x, shoalpb.Transfer_STEP_DONE, shoalpb.Transfer_STEP_GIVEN_UP)}}
		}
		slot := x.Uint32N(Slots)
		return &shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: x.m.lastTransfer + 1, From: x.m.slots[slot], To: group, Slots: []uint32{slot}, Retained: true}}
	case 11:
		logins := []*shoalpb.APILogin{{TokenSum: bytes.Repeat([]byte{1}, sha256.Size), Secret: 1, ExpiresMs: 500}}
		return x.changeUsers(oneOf(x,
			&shoalpb.UserChange{Name: node, User: &shoalpb.User{Groups: []string{"g"}, ClientId: disk}, Create: oneOf(x, false, true)},
			&shoalpb.UserChange{Name: node, User: &shoalpb.User{Role: "read", ApiLogins: logins[x.IntN(2):]}, Create: oneOf(x, false, true)},
			&shoalpb.UserChange{Name: node, User: &shoalpb.User{Certificate: oneOf(x, "none", strings.Repeat("ab", sha256.Size))}, Create: oneOf(x, false, true)},
			&shoalpb.UserChange{Name: node, User: &shoalpb.User{Certificate: "none", Removed: true}},
			&shoalpb.UserChange{Name: node},
			&shoalpb.UserChange{Group: "g", Rules: &shoalpb.RuleList{Rules: []byte("[{}]"), Count: 1, Allows: true}},
		))
	case 16:
		if format := x.m.Version(); format >= logformat.FormatLosses { // a change in the old form may come late
			return x.changeUsers(connectorChanges(oneOf(x, format, format, logformat.FormatLosses), oneOf(x,
				&shoalpb.StoredConnector{Name: node, Definition: []byte(disk), Secrets: []byte("plain")},
				&shoalpb.StoredConnector{Name: node, Definition: []byte(disk), EncryptedSecrets: []byte("cipher")},
				&shoalpb.StoredConnector{Name: node, Definition: []byte(disk), SecretsLeftOut: true},
				&shoalpb.StoredConnector{Name: node},
			))...)
		}
	case 23, 24:
		limits := &shoalpb.TenantLimits{MaxConnections: 1, PublishRate: 2, PublishBytesRate: 3, MaxSessions: 4, MaxRetainedMessages: 5, MaxBacklogBytes: 6}
		return x.changeUsers(oneOf(x,
			&shoalpb.UserChange{Tenant: &shoalpb.StoredTenant{
				Name: node, Mountpoint: node + "/", CreatedUs: 1, Disabled: true, Removing: oneOf(x, false, true), Epoch: 1, Limits: limits,
				Description: disk, ManagedBy: "git", DisabledByApply: true,
			}},
			&shoalpb.UserChange{Tenant: &shoalpb.StoredTenant{Name: node}},
			&shoalpb.UserChange{Name: node, User: &shoalpb.User{Tenant: node, ManagedBy: "git", DisabledByApply: true, PinnedByApply: true}, Create: oneOf(x, false, true)},
			&shoalpb.UserChange{Limits: &shoalpb.StoredLimits{User: node, Definition: oneOf(x, "{}", ""), ManagedBy: "git"}},
			&shoalpb.UserChange{Limits: &shoalpb.StoredLimits{Group: "g", Definition: oneOf(x, "{}", "")}},
			&shoalpb.UserChange{Group: "g", Rules: &shoalpb.RuleList{Rules: []byte("[{}]"), Count: 1, ManagedBy: "git"}},
			&shoalpb.UserChange{Connector: &shoalpb.StoredConnector{Name: node, Definition: []byte(disk), ManagedBy: "git"}},
		))
	case 17:
		if x.m.Version() < logformat.OldestWritten && x.IntN(4) == 0 {
			return &shoalpb.Proposal{RaiseVersion: &shoalpb.RaiseVersion{Version: x.newest}}
		}
	case 12:
		if x.m.Version() >= logformat.FormatFlow { // shards have had Ticks before
			return &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: x.Uint64N(1000)}}
		}
	case 13:
		// Release 0.1.0 fences too little if the node has had another disk since. Later ones do not follow it in that.
		if n := x.m.nodes[node]; x.IntN(4) == 0 && (x.newest > logformat.FirstFormat || n == nil || n.Info.Disk == disk) {
			server := &shoalpb.NodeDisk{Node: node, Disk: disk}
			return &shoalpb.Proposal{Recover: &shoalpb.Recover{ClusterId: fmt.Sprint("c", x.m.Applied()), Server: server, Shards: x.m.Shards() + 1, Kept: []uint32{group}}}
		}
	}
	return &shoalpb.Proposal{Batch: x.routes(oneOf(x, Source{Node: node, Boot: boot}, Source{Group: group}))}
}

func (x *logWriter) changeUsers(changes ...*shoalpb.UserChange) *shoalpb.Proposal {
	return &shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: 1 + x.Uint64N(20), Base: x.m.users.working.revision, Changes: changes}}
}

// routes returns a batch of route changes that is mostly the next one of its source.
func (x *logWriter) routes(s Source) *shoalpb.Batch {
	b := batchOf(s, x.m.streams.Last(s.Node, s.Boot, s.Group)+oneOf[uint64](x, 1, 1, 1, 0, 2))
	if s.Node == "" && x.IntN(2) == 0 { // the shard may have gone back in time
		source := lineage.Lineage{Starts: []lineage.Start{{Term: 2, Index: 5, Before: 1, Stamp: oneOf[uint64](x, 1, 1, 2)}}, Settled: 2}
		b.SourceTerm, b.SourceIndex, b.Lineage, b.Resumes = 2, 5+x.m.Applied(), source.Append(nil), x.IntN(3) == 0
	}
	for range 1 + x.IntN(4) {
		change := &shoalpb.RouteChange{Filter: oneOf(x, "a", "a/#", "+/b", "$share/g/a", "$share/h/#"), Present: x.IntN(3) > 0, Qos: x.Uint32N(3)}
		if change.Filter[0] == '$' && change.Present {
			change.Members = 1 + x.Uint32N(3)
			change.Attached = x.Uint32N(change.Members + 1)
			change.AtMostOnce = x.Uint32N(change.Attached + 1)
			change.Behind, change.Seats = x.Uint32N(change.Attached+1), oneOf(x, nil, topic.AppendSeat(nil, "a", "n"))
		}
		b.Commands = append(b.Commands, &shoalpb.Command{Route: change})
	}
	return b
}
