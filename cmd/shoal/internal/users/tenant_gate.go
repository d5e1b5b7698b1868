package users

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides to which tenant a client belongs, and ends its access together with the tenant's.

var (
	errTenantDisabled = errors.New("the tenant is disabled")
	errTenantRemoved  = errors.New("the tenant was removed")
	errOtherTenant    = errors.New("the user belongs to another tenant")
)

// HasTenants is part of access.Tenants.
func (l *Logins) HasTenants() bool { return l.Cluster.Users().CountTenants() > 0 }

// NamespaceOf is part of access.Tenants. The cluster's user of the client's name counts whichever part of a chain has
// admitted the client. Otherwise a certificate with the name of a tenant's device would be a client of the operator.
func (l *Logins) NamespaceOf(who *access.Identity, ofListener string) (*topic.Namespace, error) {
	all, names := l.Cluster.Users(), [3]string{ofListener}
	if who != nil {
		if names[1] = who.Tenant; who.Username != "" && all.CountTenants() > 0 {
			names[2] = all.Find(who.Username).Decode().GetTenant()
		}
	}
	name := cmp.Or(names[:]...)
	if name == "" {
		return nil, nil
	}
	for _, other := range names {
		if other != "" && other != name {
			return nil, fmt.Errorf("%w: the listener, the login and the user name different tenants", access.ErrNotAuthorized)
		}
	}
	if t := all.Tenant(name); t != nil {
		return t.Namespace, nil
	}
	if _, certain := l.Cluster.CertainUsers(); !certain {
		return nil, errUncertain
	}
	return nil, fmt.Errorf("%w: there is no tenant %q", access.ErrNotAuthorized, access.Logged(name))
}

// whyOtherTenant returns an error if a user may not be a client of a tenant, which is "" for the operator. u may be nil.
func whyOtherTenant(u *shoalpb.User, tenant string) error {
	if own := u.GetTenant(); own != "" && own != tenant {
		return errOtherTenant
	}
	return nil
}

var _ access.Gate = (*tenantGate)(nil)

// tenantGate is the access.Gate of a tenant's client.
type tenantGate struct {
	logins *Logins
	user   access.Gate // nil for none
	// userNeedsLease: user is open only while this node is certain about the users, and so about the tenants.
	userNeedsLease bool
	ns             *topic.Namespace
	epoch          uint64
	// heldAt is the latest directory.Users.TenantsRevision at which the tenant was found unchanged, plus one.
	heldAt atomic.Uint64
}

// AdmitToTenant is part of access.Tenants.
func (l *Logins) AdmitToTenant(ns *topic.Namespace, user access.Gate) (access.Gate, error) {
	g := &tenantGate{logins: l, user: user, ns: ns}
	_, g.userNeedsLease = user.(*proof)
	if t := l.Cluster.Users().Tenant(ns.Tenant); t != nil {
		g.epoch = t.Stored.Epoch
	}
	if err := g.Check(); err != nil {
		return nil, fmt.Errorf("%w: %w", access.ErrNotAuthorized, err)
	}
	return g, nil
}

// checkAt returns an error if the client has lost its access with its tenant.
func (g *tenantGate) checkAt(all *directory.Users) error {
	if g.heldAt.Load() == all.TenantsRevision()+1 {
		return nil
	}
	switch t := all.Tenant(g.ns.Tenant); {
	case t == nil || t.Stored.Removing || *t.Namespace != *g.ns:
		return errTenantRemoved
	case t.Stored.Disabled || t.Stored.Epoch != g.epoch:
		return errTenantDisabled
	}
	g.heldAt.Store(all.TenantsRevision() + 1)
	return nil
}

// Check is part of access.Proof.
func (g *tenantGate) Check() error {
	if err := g.checkAt(g.logins.Cluster.Users()); err != nil || g.user == nil {
		return err
	}
	return g.user.Check()
}

// IsOpen is part of access.Gate. It reads the clock once.
func (g *tenantGate) IsOpen() bool {
	if g.user != nil && !g.user.IsOpen() {
		return false
	}
	if g.userNeedsLease {
		return g.checkAt(g.logins.Cluster.Users()) == nil
	}
	all, certain := g.logins.Cluster.CertainUsers()
	return certain && g.checkAt(all) == nil
}

// Login is part of access.Gate.
func (g *tenantGate) Login() *shoalpb.Login {
	l := &shoalpb.Login{LastEdit: g.logins.Cluster.Users().LastEdit()}
	if g.user != nil {
		l = g.user.Login()
	}
	l.Tenant, l.TenantCreatedUs = g.ns.Tenant, g.ns.CreatedUs
	return l
}
