package raftgroup

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Member is a server of a group as the group's leader sees it.
type Member struct {
	Server string
	Voter  bool
	// Matched is the index up to which its log is known to agree with the leader's.
	Matched uint64
	// Silent is how long ago the leader sent the latest request that the server has answered.
	Silent time.Duration
	// Known is the highest committed index that its disk is known to have had.
	Known uint64
}

// GroupStatus is the state of a group as its leader sees it.
type GroupStatus struct {
	Index   uint64 // index of the configuration
	Last    uint64 // last index of the leader's log
	Members []Member
}

// isHealthy reports whether a replica is alive and caught up.
func (s *GroupStatus) isHealthy(r Member) bool {
	return r.Silent < aliveTimeout && r.Matched+caughtUpEntries >= s.Last
}

// Find returns the member with this server id.
func (s *GroupStatus) Find(server string) (Member, bool) {
	for _, r := range s.Members {
		if r.Server == server {
			return r, true
		}
	}
	return Member{}, false
}

// Ill returns the members that are not alive and caught up, except those in but.
func (s *GroupStatus) Ill(but ...string) (list []string) {
	for _, r := range s.Members {
		if !slices.Contains(but, r.Server) && !s.isHealthy(r) {
			list = append(list, r.Server)
		}
	}
	return list
}

// Without counts the voters. have counts those that are not on node, are alive, and have all
// entries up to index.
func (s *GroupStatus) Without(node string, index uint64) (voters, have int) {
	for _, x := range s.Members {
		if !x.Voter {
			continue
		}
		voters++
		if NodeOf(x.Server) != node && x.Silent < aliveTimeout && x.Matched >= index {
			have++
		}
	}
	return voters, have
}

// Rest counts the voters, and those of them that are alive and caught up and not on node.
func (s *GroupStatus) Rest(node string) (voters, healthy int) {
	for _, x := range s.Members {
		if !x.Voter {
			continue
		}
		voters++
		if NodeOf(x.Server) != node && s.isHealthy(x) {
			healthy++
		}
	}
	return voters, healthy
}

// Quorum returns an error unless a quorum of the voters is alive and caught up.
func (s *GroupStatus) Quorum() error {
	if ill, ok := s.unhealthyAmong(s.votersAfter("", false)); !ok {
		return fmt.Errorf("it has no quorum: its replicas on %s are down or behind", ill)
	}
	return nil
}

// QuorumWithout returns an error unless there would be such a quorum after server loses its vote.
func (s *GroupStatus) QuorumWithout(server string) error {
	if ill, ok := s.unhealthyAmong(s.votersAfter(server, false)); !ok {
		return fmt.Errorf("it has no quorum without %s: the replicas on %s are down or behind", NodeOf(server), ill)
	}
	return nil
}

// unhealthyAmong names the nodes of the voters that are not healthy, and reports whether the others are a quorum.
func (s *GroupStatus) unhealthyAmong(voters []Member) (nodes string, quorum bool) {
	var ill []string
	for _, r := range voters {
		if !s.isHealthy(r) {
			ill = append(ill, NodeOf(r.Server))
		}
	}
	return strings.Join(ill, " and "), 2*len(ill) < len(voters)
}

// checkQuorumAfter returns an error unless a quorum of voters would be healthy after server gets a vote
// (voter) or loses it.
func (s *GroupStatus) checkQuorumAfter(server string, voter bool) error {
	voters, healthy := s.votersAfter(server, voter), 0
	for _, r := range voters {
		if s.isHealthy(r) {
			healthy++
		}
	}
	if healthy < len(voters)/2+1 {
		return fmt.Errorf("after the change the group would have %d voters, and only %d of them are alive and caught up", len(voters), healthy)
	}
	return nil
}

// votersAfter returns the voters after server gets a vote (voter) or loses it.
func (s *GroupStatus) votersAfter(server string, voter bool) []Member {
	return slices.DeleteFunc(slices.Clone(s.Members), func(r Member) bool {
		return r.Server == server && !voter || r.Server != server && !r.Voter
	})
}

// Reply encodes the status for other nodes.
func (s *GroupStatus) Reply() *shoalpb.ReconfigureReply {
	r := &shoalpb.ReconfigureReply{Last: s.Last}
	for _, voters := range []bool{true, false} {
		for _, p := range s.Members {
			if p.Voter != voters {
				continue
			}
			r.Matched = append(r.Matched, p.Matched)
			r.Known = append(r.Known, p.Known)
			heard := uint64(math.MaxUint64)
			if p.Silent < math.MaxInt64 {
				heard = uint64(p.Silent.Milliseconds())
			}
			r.HeardMs = append(r.HeardMs, heard)
			if voters {
				r.Voters = append(r.Voters, p.Server)
			} else {
				r.Nonvoters = append(r.Nonvoters, p.Server)
			}
		}
	}
	return r
}

// GroupStatusOf decodes what Reply has encoded.
func GroupStatusOf(r *shoalpb.ReconfigureReply) *GroupStatus {
	s := &GroupStatus{Last: r.Last}
	for i, server := range slices.Concat(r.Voters, r.Nonvoters) {
		p := Member{Server: server, Voter: i < len(r.Voters), Silent: math.MaxInt64}
		if i < len(r.Matched) && i < len(r.HeardMs) {
			p.Matched = r.Matched[i]
			if r.HeardMs[i] < math.MaxInt64/uint64(time.Millisecond) {
				p.Silent = time.Duration(r.HeardMs[i]) * time.Millisecond
			}
		}
		if i < len(r.Known) {
			p.Known = r.Known[i]
		}
		s.Members = append(s.Members, p)
	}
	return s
}
