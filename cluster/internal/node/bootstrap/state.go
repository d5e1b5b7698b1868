package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// state owns the state of this disk: free, promised, void or born. mu guards it, and is also
// held while the disk is written, so nobody is told of a state that could still be lost. mu
// is not held during a Hello, so the state may change while a round asks other nodes.
// Therefore a round takes a snapshot at its start, and its change is made only if the state still
// matches the snapshot.
type state struct {
	c          *Config // immutable
	node, disk string  // the two parts of c.Self
	changed    chan struct{}

	mu     sync.Mutex
	shards int // the cluster's number of shards, once this disk belongs to a cluster
	// version counts changes of the state, voidAnswers the answers that said that this disk is
	// void.
	version, voidAnswers int
	failed               error // the first error of the disk
}

// snapshot is the state at one time, such as the start of a round. The findings of the round
// count only if the state is still the same.
type snapshot struct {
	promise              promise
	cluster              string // "" unless the disk belongs to one
	shards               int
	version, voidAnswers int
}

// read returns the state, and the first error of the disk. After an error the disk's state
// is unknown.
func (s *state) read() (snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := parsePromise(slices.Clone(s.c.Disk.Promise()))
	return snapshot{p, s.c.Disk.ClusterID(), s.shards, s.version, s.voidAnswers}, s.failed
}

// Answer answers a Hello request with this node's identity and state. If the request
// proposes a set, and this disk can promise itself to it, the promise is fsynced first. The
// caller fills in boot and status.
func (s *state) Answer(req *shoalpb.HelloRequest) *shoalpb.HelloReply {
	s.mu.Lock()
	defer s.mu.Unlock()
	reply := &shoalpb.HelloReply{Node: s.node, Disk: s.disk, Nonce: s.c.Nonce, Expect: uint32(s.c.Expect), Replicas: uint32(s.c.Replicas)}
	cluster := s.c.Disk.ClusterID()
	if req.ClusterId != "" && cluster != "" && req.ClusterId != cluster {
		reply.Error = fmt.Sprintf("%s belongs to another cluster, %s", s.c.Self, cluster)
	} else if p := req.Promise; p != nil && !p.Void && cluster == "" {
		if err := s.promise(p.Members); err != nil {
			reply.Error = err.Error()
		} else {
			reply.Promised = true
		}
	}
	if p := parsePromise(s.c.Disk.Promise()); p.members != nil {
		reply.Promise = &shoalpb.Promise{Members: p.members, Void: p.void}
		if p.void {
			s.voidAnswers++
		}
	}
	reply.ClusterId, reply.Shards = cluster, uint32(s.shards)
	return reply
}

// promise promises this free disk to the set members. mu is held.
func (s *state) promise(members []string) error {
	p := parsePromise(s.c.Disk.Promise())
	switch {
	case p.isFor(members) && !p.void:
		return nil
	case p.members != nil:
		return fmt.Errorf("%s has agreed to create a cluster with other nodes, %q (cancelled: %v)", s.c.Self, p.members, p.void)
	case s.c.Expect == 1:
		return errors.New(s.c.Self + " does not create a cluster with others: its bootstrap-expect is 1")
	}
	if err := checkSet(members, s.c.Expect, s.c.Self); err != nil {
		return err
	}
	for _, m := range s.c.Peers.Members() {
		if m.ClusterID != "" && m.Node != s.node {
			return fmt.Errorf("%s sees node %s of cluster %s", s.c.Self, m.Node, m.ClusterID)
		}
	}
	if err := s.store(promise{members: slices.Clone(members)}); err != nil {
		return err
	}
	select {
	case s.changed <- struct{}{}:
	default:
	}
	return nil
}

// changePromise stores a promise if the state has not changed since the snapshot. It returns false
// if the state has changed.
func (s *state) changePromise(was snapshot, p promise) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.version != was.version {
		return false, nil
	}
	return true, s.store(p)
}

// recordBirth makes this node a part of the cluster if the state has not changed since the
// snapshot. A void disk must also not have told anyone since then that it is void. It first renews
// its promise to the set; mu is held, so others see both changes as one.
func (s *state) recordBirth(was snapshot, cluster string, shards int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.version != was.version || was.promise.void && s.voidAnswers != was.voidAnswers {
		return nil
	}
	if was.promise.void {
		if err := s.store(promise{members: was.promise.members}); err != nil {
			return err
		}
	}
	s.version++
	if err := s.c.Disk.SetBirth(cluster, shards); err != nil {
		s.failed = fmt.Errorf("store the cluster id: %w", err)
		return s.failed
	}
	s.shards = shards
	s.c.Log.Info("this node belongs to a cluster", "cluster", cluster, "founders", was.promise.members, "shards", shards)
	return nil
}

// Settle deletes the promise of a born disk. Call it once the cluster knows that every
// founder is born, or that its disk never will be. From then on the answer of this node
// alone lets others join, even if most founders have left the cluster.
func (s *state) Settle() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c.Disk.ClusterID() == "" || s.c.Disk.Promise() == nil || s.failed != nil {
		return s.failed
	}
	s.version++
	if err := s.c.Disk.SetPromise(nil); err != nil {
		s.failed = fmt.Errorf("remove the agreement to create a cluster: %w", err)
		return s.failed
	}
	s.c.Log.Info("all nodes that created the cluster have registered as members")
	return nil
}

// store writes a promise. mu is held. After an error the disk's state is unknown, and Run
// fails.
func (s *state) store(p promise) error {
	if s.failed != nil {
		return s.failed
	}
	s.version++
	if err := s.c.Disk.SetPromise(p.stored()); err != nil {
		s.failed = fmt.Errorf("store the agreement to create a cluster: %w", err)
		return s.failed
	}
	switch {
	case p.members == nil:
		s.c.Log.Info("this node is free again to create a cluster with other nodes")
	case p.void:
		s.c.Log.Warn("the agreement to create a cluster with these nodes is cancelled", "members", p.members)
	default:
		s.c.Log.Info("agreed to create a cluster with these nodes", "members", p.members)
	}
	return nil
}
