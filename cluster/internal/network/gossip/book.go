package gossip

import (
	"fmt"
	"slices"
	"sync/atomic"
)

// Book is the address book: it knows the addresses of the nodes' RPC listeners. It is safe
// for concurrent use.
type Book struct {
	known  func(node string) (addr string, ok bool)
	gossip atomic.Pointer[Gossip]
}

// NewBook returns a book that asks known first, unless it is nil. known must return the
// address where a node has proved its identity. It must be fast, and safe for concurrent
// use.
func NewBook(known func(node string) (addr string, ok bool)) *Book { return &Book{known: known} }

// Use makes the book ask gossip, too.
func (b *Book) Use(g *Gossip) { b.gossip.Store(g) }

// Gossip returns the argument of Use, nil before that.
func (b *Book) Gossip() *Gossip { return b.gossip.Load() }

// Heard returns the "ip:port" addresses at which gossip hears those processes of a node that
// announce hostport, if its host is a DNS name. The addresses are only hints.
func (b *Book) Heard(node, hostport string) []string {
	if g := b.gossip.Load(); g != nil {
		return g.heardAt(node, hostport)
	}
	return nil
}

// Resolve returns the "host:port" at which a node may be, in the order in which to try
// them. The address from known comes first. Those from gossip are only hints, because
// anyone in gossip can claim any address. A host may be a DNS name.
func (b *Book) Resolve(node string) (addrs []string, err error) {
	if b.known != nil {
		if addr, ok := b.known(node); ok {
			addrs = append(addrs, addr)
		}
	}
	if g := b.gossip.Load(); g != nil {
		for _, addr := range g.addresses(node) {
			if !slices.Contains(addrs, addr) {
				addrs = append(addrs, addr)
			}
		}
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("node %s has no known address", node)
	}
	return addrs, nil
}
