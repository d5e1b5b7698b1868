package bootstrap

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// voidMark is written before the members of a void promise. No member has this name.
const voidMark = "void"

// promise is the promise on a disk. members is nil if there is none.
type promise struct {
	members []string
	void    bool
}

func parsePromise(stored []string) promise {
	if len(stored) > 0 && stored[0] == voidMark {
		return promise{stored[1:], true}
	}
	return promise{members: stored}
}

func (p promise) stored() []string {
	if p.void {
		return append([]string{voidMark}, p.members...)
	}
	return p.members
}

// isFor reports whether p is a promise to members. A void promise counts too.
func (p promise) isFor(members []string) bool {
	return len(p.members) > 0 && slices.Equal(p.members, members)
}

// splitMember splits "node/disk".
func splitMember(member string) (node, disk string) {
	node, disk, _ = strings.Cut(member, "/")
	return
}

// checkSet returns an error unless members are a valid set of n members, including self.
func checkSet(members []string, n int, self string) error {
	if len(members) != n || n > maxMembers {
		return fmt.Errorf("%d members, but this node expects %d", len(members), n)
	}
	if !slices.Contains(members, self) {
		return fmt.Errorf("%s is not a member", self)
	}
	nodes := make(map[string]bool)
	for i, m := range members {
		node, disk := splitMember(m)
		if node == "" || disk == "" || nodes[node] || i > 0 && members[i-1] >= m {
			return fmt.Errorf("members are not a sorted set of node/disk: %q", members)
		}
		nodes[node] = true
	}
	return nil
}

// clusterID returns the id of the cluster that members create. nonce is the nonce of the
// first member.
func clusterID(members []string, nonce string) string {
	h := sha256.New()
	fmt.Fprintf(h, "shoal birth 1\n%q\n%q\n", nonce, members)
	return hex.EncodeToString(h.Sum(nil)[:16])
}
