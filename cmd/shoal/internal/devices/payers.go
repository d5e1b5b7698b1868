package devices

import (
	"net"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
)

// payerMemory is how long the result of a search for a payer is kept.
const payerMemory = time.Minute

// Payer is whom the cluster charges for sessions and retained messages: a user, or the address of anonymous clients.
type Payer struct{ User, Address string }

// payers has the recent results of FindPayer. mu guards it, and is taken before Registry.mu.
type payers struct {
	mu     sync.Mutex
	byHash map[uint64]Payer
	since  time.Time
}

// FindPayer returns the payer with this hash, which is all that shards know of it. It returns the zero Payer if no
// device has it. It reads the table until it finds one, so ask only for a few.
func (r *Registry) FindPayer(hash uint64) Payer {
	p := &r.payers
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.since) >= payerMemory {
		p.byHash, p.since = map[uint64]Payer{}, time.Now()
	}
	found, isKnown := p.byHash[hash]
	for from := clientKind; !isKnown && from != "" && found == (Payer{}); {
		found, from = r.searchPayer(hash, from)
	}
	p.byHash[hash] = found
	return found
}

// searchPayer reads a part of the table. next is the key with which to go on, "" at the end.
func (r *Registry) searchPayer(hash uint64, from string) (found Payer, next string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := scanEntries
	r.table.each(from, func(e *entry) bool {
		if left--; left < 0 {
			next = e.key()
			return false
		}
		c := e.record().connection
		peer := &access.Peer{Remote: &net.TCPAddr{IP: net.IP(c.address)}}
		if admission.Payer(&access.Identity{Username: c.user}, peer) != hash {
			return true
		}
		if found.User = strings.Clone(c.user); c.user == "" {
			found.Address = peer.Host()
		}
		return found == Payer{}
	})
	return found, next
}
