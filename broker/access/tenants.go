package access

import "github.com/shoalmq/shoal/broker/topic"

// Tenants knows to which tenant a client belongs. It is safe for concurrent use, and does not block.
type Tenants interface {
	// HasTenants reports whether there is any.
	HasTenants() bool
	// NamespaceOf returns nil for a client of the operator. A client's user, who.Tenant and its listener may each name a tenant. If
	// they disagree, or the tenant does not exist, the error is ErrNotAuthorized, wrapped. who is nil for an anonymous client.
	NamespaceOf(who *Identity, ofListener string) (*topic.Namespace, error)
	// AdmitToTenant returns a Gate that holds while both the tenant and the Gate of the client's user do. That may be nil. For a
	// disabled tenant the error is ErrNotAuthorized, wrapped.
	AdmitToTenant(ns *topic.Namespace, user Gate) (Gate, error)
}

// NamespaceOf returns who.Namespace, or nil for an anonymous client.
func NamespaceOf(who *Identity) *topic.Namespace {
	if who == nil {
		return nil
	}
	return who.Namespace
}
