package users

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/task"
)

// sealKeyBytes and sealSumBytes are the two parts of a seal.
const sealKeyBytes, sealSumBytes = 16, 16

// seal recognises the password that matches a slow hash: a random key, and an HMAC with that key.
type seal [sealKeyBytes + sealSumBytes]byte

// sealSum covers the stored hash, so a seal is void without it, and says nothing to somebody who lacks it.
func sealSum(key []byte, c *access.Credentials, hash string) []byte {
	h := hmac.New(sha256.New, key)
	fmt.Fprintf(h, "%d:%s%d:%s", len(c.Username), c.Username, len(hash), hash)
	h.Write(c.Password)
	return h.Sum(nil)[:sealSumBytes]
}

// secretID names one secret of a user. sum is a directory.SecretSum.
type secretID struct {
	user string
	sum  uint64
}

func (id secretID) isIn(all *directory.Users) bool {
	return slices.ContainsFunc(hashesOf(all.Find(id.user).Decode()), func(hash string) bool { return directory.SecretSum(hash) == id.sum })
}

// numberedID is a secretID with its place in the order in which the seals were added.
type numberedID struct {
	secretID
	number uint64
}

// remembered is the auth.Memory of the cluster's users. It has at most one seal for each of their slow hashes. Safe for
// concurrent use.
type remembered struct {
	// hashed counts the passwords that this node has found right with a slow hash.
	hashed atomic.Uint64
	// news is set when this node or another one has made a seal.
	news task.Signal

	mu    sync.Mutex
	seals map[secretID]seal
	order []numberedID // ascending
	last  uint64       // the highest number given
}

func newRemembered() *remembered {
	return &remembered{news: task.NewSignal(), seals: map[secretID]seal{}}
}

// Recall is part of auth.Memory.
func (r *remembered) Recall(c *access.Credentials, hash string) (isRight, isKnown bool) {
	id := secretID{c.Username, directory.SecretSum(hash)}
	r.mu.Lock()
	s, isKnown := r.seals[id]
	r.mu.Unlock()
	return hmac.Equal(s[sealKeyBytes:], sealSum(s[:sealKeyBytes], c, hash)) && isKnown, isKnown
}

// Remember is part of auth.Memory.
func (r *remembered) Remember(c *access.Credentials, hash string) {
	var s seal
	rand.Read(s[:sealKeyBytes])
	copy(s[sealKeyBytes:], sealSum(s[:sealKeyBytes], c, hash))
	r.add(secretID{strings.Clone(c.Username), directory.SecretSum(hash)}, s) // the name may share its memory with the CONNECT
	r.hashed.Add(1)
	r.news.Set()
}

// add keeps the first seal of a secret, so that nodes do not pass two of them around for ever.
func (r *remembered) add(id secretID, s seal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, exists := r.seals[id]; !exists {
		r.last++
		r.seals[id], r.order = s, append(r.order, numberedID{id, r.last})
	}
}

// page returns the next seals after a number, and the number of the last one.
func (r *remembered) page(after uint64) (list []SharedProof, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rest := r.order[sort.Search(len(r.order), func(i int) bool { return r.order[i].number > after }):]
	last = after
	for _, x := range rest[:min(len(rest), pageProofs)] {
		s := r.seals[x.secretID]
		list, last = append(list, SharedProof{User: x.user, Secret: x.sum, Seal: s[:]}), x.number
	}
	return list, last
}

// forgetVoid removes the seals of secrets that no user has any more. Logins go on meanwhile.
func (r *remembered) forgetVoid(users func() *directory.Users) {
	void := map[secretID]bool{}
	for list, last := r.page(0); len(list) > 0; list, last = r.page(last) {
		all := users() // not older than the page
		for _, p := range list {
			if !p.id().isIn(all) {
				void[p.id()] = true
			}
		}
	}
	if len(void) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order = slices.DeleteFunc(r.order, func(x numberedID) bool { return void[x.secretID] })
	for id := range void {
		delete(r.seals, id)
	}
}
