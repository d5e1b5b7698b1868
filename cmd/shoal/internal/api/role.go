package api

import "slices"

// Role says what somebody may do with the API. The numbers of the roles are released, and are not their order:
// compare them with includes.
type Role int

const (
	// View may only look, and sees no payloads.
	View Role = iota + 1
	// Operate may do what Read may, and also publish, end connections, delete retained messages, lift bans, and drain
	// nodes. A client that is allowed to publish can do as much harm.
	Operate
	// Admin may do everything. It is needed for what destroys data of others: to delete
	// sessions, to remove nodes, and to skip checks.
	Admin

	// Read may do what View may, and also read payloads. It changes nothing. Its number is negative, so that a
	// comparison with the older roles gives it nothing.
	Read Role = -1

	// anybody is for an endpoint that needs no token.
	anybody Role = -2
)

// roles are in ascending order: each may also do what those before it may.
var roles = []Role{View, Read, Operate, Admin}

var roleNames = map[Role]string{View: "view", Read: "read", Operate: "operate", Admin: "admin"}

func (r Role) String() string { return roleNames[r] }

// includes reports whether r may do all that other may.
func (r Role) includes(other Role) bool { return slices.Index(roles, r) >= slices.Index(roles, other) }

func parseRole(name string) (_ Role, ok bool) {
	for _, r := range roles {
		if r.String() == name {
			return r, true
		}
	}
	return 0, false
}
