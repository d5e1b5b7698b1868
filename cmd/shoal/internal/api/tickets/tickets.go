// Package tickets keeps the keys that seal TLS session tickets, and copies them between nodes. So a client resumes
// its TLS session at any node, also after a failover or a rolling restart.
//
// Keys are random and only in memory. A key that came from a file, or from the raft log, would open recorded
// traffic for as long as a copy of that file exists. No node is in charge: whoever finds the newest key too old
// makes another, and all fetch from all.
//
// A Ring has one lock, which is not held during a fetch. Its only goroutine is that of Run.
package tickets

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// rotation and lifetime are those of crypto/tls.
	rotation = 24 * time.Hour
	lifetime = 7 * 24 * time.Hour
	// The pause between two fetches doubles from firstPause to lastPause, because nodes start together.
	firstPause = 250 * time.Millisecond
	lastPause  = time.Minute
	// spreadTime after its making, all nodes have a key.
	spreadTime = 2 * lastPause
	// maxKeys is enough if nine nodes make one each day.
	maxKeys = 64

	idBytes, secretBytes = 8, 32
)

// Key is a key on its way to another node. It must reach no disk, log or operator.
type Key struct {
	ID, Secret []byte
	// Age stands in for a time, so that clocks need not agree.
	Age time.Duration
	// Holders are the nodes that may have it. It could forge a login by certificate, so it ends when one of them is removed.
	Holders []string
}

// Peers are the other nodes.
type Peers interface {
	// Members returns the names of all nodes, or nil if they are not known yet.
	Members() []string
	// Fetch returns the Keys of the nodes that answer.
	Fetch(ctx context.Context) []Key
}

type key struct {
	Key
	made time.Time
	aead cipher.AEAD
}

// Ring has the keys of a node. The zero value is ready, and shares nothing. Safe for concurrent use.
type Ring struct {
	mu    sync.Mutex
	peers Peers
	keys  []key // the newest first
}

// Share sets the peers. All connections between nodes must have mutual TLS.
func (r *Ring) Share(peers Peers) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.peers = peers
}

// Seal encrypts the state of a session. Only the same binding opens it.
func (r *Ring) Seal(state, binding []byte) []byte {
	k := r.sealingKey()
	return k.aead.Seal(slices.Clone(k.ID), nil, state, binding)
}

// Open returns the state in a ticket, or nil if that is not possible.
func (r *Ring) Open(ticket, binding []byte) []byte {
	if len(ticket) < idBytes {
		return nil
	}
	r.mu.Lock()
	var aead cipher.AEAD
	if k := r.find(ticket[:idBytes]); k != nil && time.Since(k.made) < lifetime {
		aead = k.aead
	}
	r.mu.Unlock()
	if aead == nil {
		return nil
	}
	state, _ := aead.Open(nil, nil, ticket[idBytes:], binding) // a full handshake follows
	return state
}

// sealingKey returns the newest key that all nodes have, or else the one that they will have first.
func (r *Ring) sealingKey() key {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate()
	chosen := r.keys[0]
	for _, k := range r.keys[1:] {
		if time.Since(chosen.made) < spreadTime && time.Since(k.made) < 2*rotation {
			chosen = k
		}
	}
	return chosen
}

// rotate forgets old keys, and makes one if it is time. mu is held.
func (r *Ring) rotate() {
	r.keys = slices.DeleteFunc(r.keys, func(k key) bool { return time.Since(k.made) >= lifetime })
	if len(r.keys) == 0 || time.Since(r.keys[0].made) >= rotation {
		random := make([]byte, idBytes+secretBytes)
		_, _ = rand.Read(random) // it never fails
		r.add(Key{ID: random[:idBytes:idBytes], Secret: random[idBytes:]})
	}
}

func (r *Ring) find(id []byte) *key {
	if i := slices.IndexFunc(r.keys, func(k key) bool { return string(k.ID) == string(id) }); i >= 0 {
		return &r.keys[i]
	}
	return nil
}

// add adds a key, or the holders of one that is known. mu is held.
func (r *Ring) add(k Key) {
	if known := r.find(k.ID); known != nil {
		known.Holders = union(known.Holders, k.Holders)
		return
	}
	block, err := aes.NewCipher(k.Secret)
	if err != nil || len(k.ID) != idBytes || k.Age < 0 {
		return
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return
	}
	r.keys = append(r.keys, key{Key: k, made: time.Now().Add(-k.Age), aead: aead})
	slices.SortFunc(r.keys, func(a, b key) int { return b.made.Compare(a.made) })
	r.keys = r.keys[:min(len(r.keys), maxKeys)]
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// keepFor forgets the keys that a former member may have, and counts all members as holders of the others. mu is held.
func (r *Ring) keepFor(members []string) {
	members = union(members, nil)
	for i := range r.keys {
		r.keys[i].Holders = union(r.keys[i].Holders, members)
	}
	r.keys = slices.DeleteFunc(r.keys, func(k key) bool { return len(k.Holders) > len(members) })
}

// sharing returns the peers and their names, which are nil if nothing can be shared now.
func (r *Ring) sharing() (peers Peers, members []string) {
	r.mu.Lock()
	peers = r.peers
	r.mu.Unlock()
	if peers == nil {
		return nil, nil
	}
	return peers, peers.Members()
}

// Keys answers the Fetch of another node.
func (r *Ring) Keys() (list []Key) {
	_, members := r.sharing()
	if members == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keepFor(members)
	for _, k := range r.keys {
		k.Age = time.Since(k.made)
		list = append(list, k.Key)
	}
	return list
}

// Run fetches and rotates keys until ctx ends.
func (r *Ring) Run(ctx context.Context) {
	for pause := time.Duration(0); ctx.Err() == nil; task.Pause(ctx, task.Beat(cmp.Or(pause, firstPause))) {
		peers, members := r.sharing()
		if peers != nil && members == nil {
			continue
		}
		var fetched []Key
		if peers != nil {
			fetched = peers.Fetch(ctx)
		}
		r.mu.Lock()
		for _, k := range fetched {
			r.add(k)
		}
		r.keepFor(members)
		r.rotate()
		r.mu.Unlock()
		pause = min(max(2*pause, firstPause), lastPause)
	}
}
