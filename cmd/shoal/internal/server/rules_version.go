package server

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/shoalmq/shoal/broker/acl"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// rulesVersion is cluster.Config.RulesVersion. It covers the rule files, and the users of the cluster with their rules. It is 0 if
// there are no rules.
func (s *Server) rulesVersion() uint64 { return s.hashRules(true) }

// ruleFilesVersion is cluster.Config.RuleFilesVersion.
func (s *Server) ruleFilesVersion() uint64 { return s.hashRules(false) }

// hashRules covers the rule files of the node and its listeners.
func (s *Server) hashRules(withUsers bool) uint64 {
	if !s.isOpen.Load() {
		return 0
	}
	hash, hasRules := fnv.New64a(), false
	add := func(rules *acl.Set) {
		if rules != nil {
			sum := rules.Fingerprint().Sum
			hash.Write(sum[:])
			hasRules = true
		}
	}
	add(s.access.rules)
	for i := range s.config.AllListeners {
		own, _ := s.access.byListener[s.config.AllListeners[i].Name].authorizer.(*acl.Set)
		add(own)
	}
	if !hasRules {
		return 0
	}
	if withUsers {
		hash.Write(binary.BigEndian.AppendUint64(nil, s.node.Users().LastEdit()))
	}
	return hash.Sum64() | 1
}

// receiveRights is cluster.Config.ReceiveRights.
func (s *Server) receiveRights(client string, r *shoalpb.Receiver, subs []*shoalpb.Subscription) (_ shoalpb.ReceiveRights, isKnown bool) {
	if !s.isOpen.Load() {
		return shoalpb.ReceiveRights{}, false
	}
	return s.users.ReceiveRights(client, r, subs)
}
