package users

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// copyProperty has the function that copies each property of a user.
var copyProperty = map[types.Properties]func(to, from *shoalpb.User){
	types.PropertyDescription: func(to, from *shoalpb.User) { to.Description = from.Description },
	types.PropertyGroups:      func(to, from *shoalpb.User) { to.Groups = from.Groups },
	types.PropertyClientID:    func(to, from *shoalpb.User) { to.ClientId = from.ClientId },
	types.PropertyExpires:     func(to, from *shoalpb.User) { to.ExpiresMs = from.ExpiresMs },
	types.PropertyDisabled:    func(to, from *shoalpb.User) { to.Disabled = from.Disabled },
	types.PropertySecrets:     copySecrets,
	types.PropertyRules:       func(to, from *shoalpb.User) { to.Rules = from.Rules },
	types.PropertyRole:        func(to, from *shoalpb.User) { to.Role = from.Role },
	types.PropertyTenant:      func(to, from *shoalpb.User) { to.Tenant = from.Tenant },
}

// copySecrets keeps the ids of the secrets that stay. A file that has only the older of two secrets ends no rotation.
func copySecrets(to, from *shoalpb.User) {
	old, oldHashes := to.Secrets, hashesOf(to)
	if len(from.Secrets) == 1 && len(old) > 1 && from.Secrets[0].Hash == old[0].Hash {
		return
	}
	to.Secrets = nil
	for _, secret := range from.Secrets {
		if i := slices.Index(oldHashes, secret.Hash); i >= 0 {
			to.Secrets = append(to.Secrets, old[i])
		} else {
			addSecret(to, secret.Hash, secret.CreatedMs)
		}
	}
}

// applyRecord returns what a record makes of a user, which is nil if it is new. given has the record's values.
func applyRecord(r *types.UserRecord, old, given *shoalpb.User) *shoalpb.User {
	u := given
	if old != nil {
		u = proto.CloneOf(old)
		u.Certificate = given.Certificate
		for property, copyTo := range copyProperty {
			if r.Has(property) {
				copyTo(u, given)
			}
		}
		if leavesTenant(old, u) {
			u.Role = given.Role
		}
	}
	if joined := slices.DeleteFunc(distinct(r.AddGroups), func(g string) bool { return slices.Contains(u.Groups, g) }); len(joined) > 0 {
		u = proto.CloneOf(u)
		u.Groups = append(joined, u.Groups...)
	}
	return u
}
