// Package sharemove has the rules for moving a message of a Shared Subscription to another member of its group, for
// example because the first member is gone. Above all it says in which session the message waits if no member has room
// (Keeper). Shards and nodes must come to the same result, so both call this package.
// cluster/internal/replication/routing/DESIGN.md has the reasons.
package sharemove

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// NameBytes is how much of a member's or a group's name is in that of a leftover session.
	NameBytes = 128
)

// Again returns the pick with which a message looks for another member. It has nothing that concerns one target.
func Again(p *shoalpb.Pick) *shoalpb.Pick {
	return &shoalpb.Pick{
		Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without, Stored: p.Stored, Home: p.Home, Owner: p.Owner, Policy: p.Policy,
		RulesEdit: p.RulesEdit,
	}
}

// Under returns the pick to which a refusal under this edit of the cluster's rules is added. It forgets the refusals under another
// edit, because those members may have the right now. All nodes soon have the same edit, so the search for a member still ends.
func Under(edit uint64, p *shoalpb.Pick) *shoalpb.Pick {
	if p.RulesEdit != edit {
		p = Again(p)
		p.Passed, p.Without, p.RulesEdit = nil, nil, edit
	}
	return p
}

// MarkLastResort notes in the pick of a new message that only barred members are left for it.
func MarkLastResort(p *shoalpb.Pick) { p.Passed = []string{""} }

// IsLastResort reports whether the pick of a new message has that mark.
func IsLastResort(p *shoalpb.Pick) bool { return len(p.Passed) == 1 && p.Passed[0] == "" }

// WasRefused reports whether some members may not receive the message of a pick.
func WasRefused(p *shoalpb.Pick) bool { return len(p.Passed)+len(p.Without) > 0 }

// Keeper returns the session in which a stored message waits if no member has room: its home, or else the leftover session of
// its group. Shards apply it, so it must never change.
func Keeper(p *shoalpb.Pick) string {
	switch {
	case p.Home != nil:
		return p.Home.Client
	case len(p.Share) <= NameBytes:
		return session.LeftoverPrefix + p.Share
	}
	return fmt.Sprintf("%s%s/%x", session.LeftoverPrefix, strings.ToValidUTF8(p.Share[:NameBytes], ""), topic.Hash(p.Share))
}
