package directory

import (
	"errors"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the tenants. They change with ChangeUsers, so a change is in force on all nodes when it returns.

// Tenant is a stored tenant. It is immutable.
type Tenant struct {
	Stored    *shoalpb.StoredTenant
	Namespace *topic.Namespace
}

// IsLocked reports whether the tenant's clients and users must be kept out. That holds for nil, a tenant that does not exist.
func (t *Tenant) IsLocked() bool { return t == nil || t.Stored.Disabled || t.Stored.Removing }

// tenantItem is an item of Users.tenants, whose key is the name, or of Users.mountpoints.
type tenantItem struct {
	key    string
	tenant *Tenant
}

func lessTenantItem(a, b tenantItem) bool { return a.key < b.key }

// tenantOverheadBytes is the memory of a Tenant and its two items, without their texts.
const tenantOverheadBytes = 320

// CountTenants returns the number of tenants.
func (u *Users) CountTenants() int { return u.tenants.Len() }

// TenantsRevision changes when a tenant does. Other nodes may have another number for the same state.
func (u *Users) TenantsRevision() uint64 { return u.tenantsRevision }

// Tenant returns the tenant of a name, nil for none.
func (u *Users) Tenant(name string) *Tenant {
	item, _ := u.tenants.Get(tenantItem{key: name})
	return item.tenant
}

// EachTenant calls f with the tenants whose names are from or higher, in order, until f returns false.
func (u *Users) EachTenant(from string, f func(*Tenant) bool) {
	u.tenants.AscendGreaterOrEqual(tenantItem{key: from}, func(item tenantItem) bool { return f(item.tenant) })
}

// TenantOfTopic returns the tenant to which a Topic Name of the cluster belongs, nil for none.
func (u *Users) TenantOfTopic(name string) (found *Tenant) {
	if tenant, _ := topic.SplitTenant(name); tenant != "" {
		return u.Tenant(tenant)
	}
	// No mountpoint begins with another, so only the last one before the name can be its prefix.
	u.mountpoints.DescendLessOrEqual(tenantItem{key: name}, func(item tenantItem) bool {
		if strings.HasPrefix(name, item.key) {
			found = item.tenant
		}
		return false
	})
	return found
}

// Overlapping returns a tenant whose mountpoint is this one, or lies above or below it. It returns nil if there is none.
func (u *Users) Overlapping(mountpoint string) *Tenant {
	found := u.TenantOfTopic(mountpoint)
	u.mountpoints.AscendGreaterOrEqual(tenantItem{key: mountpoint}, func(item tenantItem) bool {
		if strings.HasPrefix(item.key, mountpoint) {
			found = item.tenant
		}
		return false
	})
	return found
}

// NamespaceOfClient returns the Namespace for a Client Identifier of the cluster, which is nil for a client of the operator.
// ok is false if its tenant does not exist.
func (u *Users) NamespaceOfClient(client string) (_ *topic.Namespace, ok bool) {
	name, _ := topic.SplitTenant(client)
	if t := u.Tenant(name); t != nil {
		return t.Namespace, true
	}
	return nil, name == ""
}

// refuseTenants returns why the tenants of some changes cannot be stored, or "". Whoever proposes them has checked the same,
// but an overlap would let one tenant read another.
func (u *Users) refuseTenants(changes []*shoalpb.UserChange) string {
	var after *Users
	for _, c := range changes {
		t := c.Tenant
		if t == nil {
			continue
		}
		if after == nil {
			after = u.snapshot()
		}
		old := after.Tenant(t.Name)
		switch {
		case c.Name != "" || topic.CheckTenant(t.Name) != nil || t.Mountpoint != "" && topic.CheckMountpoint(t.Mountpoint) != nil:
			return fmt.Sprintf("invalid change of tenant %.100q", t.Name)
		case t.Mountpoint == "":
		case old != nil && old.Stored.Mountpoint != t.Mountpoint:
			return fmt.Sprintf("tenant %q has the mountpoint %q, which cannot change", t.Name, old.Stored.Mountpoint)
		case old == nil && after.Overlapping(t.Mountpoint) != nil:
			other := after.Overlapping(t.Mountpoint).Stored
			return fmt.Sprintf("the mountpoint %q overlaps %q of tenant %q", t.Mountpoint, other.Mountpoint, other.Name)
		case old == nil && after.CountTenants() >= MaxTenants:
			return fmt.Sprintf("the limit of %d tenants is reached: remove some first", MaxTenants)
		}
		after.setTenant(t)
	}
	return ""
}

// changeTenant adds, replaces or removes a tenant.
func (u *Users) changeTenant(t *shoalpb.StoredTenant) {
	if u.Tenant(t.Name) != nil { // a new one has no clients yet
		u.lastEdit = u.revision
	}
	u.setTenant(t)
	u.rulesRevision, u.tenantsRevision = u.revision, u.revision
}

func (u *Users) setTenant(stored *shoalpb.StoredTenant) {
	if old, had := u.tenants.Delete(tenantItem{key: stored.Name}); had {
		u.mountpoints.Delete(tenantItem{key: old.tenant.Stored.Mountpoint})
		u.bytes -= old.tenant.Stored.SizeVT() + tenantOverheadBytes
	}
	if stored.Mountpoint != "" {
		t := &Tenant{stored, &topic.Namespace{Tenant: stored.Name, Mountpoint: stored.Mountpoint, CreatedUs: stored.CreatedUs}}
		u.tenants.ReplaceOrInsert(tenantItem{stored.Name, t})
		u.mountpoints.ReplaceOrInsert(tenantItem{stored.Mountpoint, t})
		u.bytes += stored.SizeVT() + tenantOverheadBytes
	}
}

func (u *Users) tenantRow(name string) row {
	r := row{bucket: bucketTenants, key: []byte(name)}
	if t := u.Tenant(name); t != nil {
		r.value = encode(&shoalpb.TenantRow{Format: rowFormat, Tenant: t.Stored})
	}
	return r
}

func (t *userTable) loadTenant(_, v []byte) error {
	var r shoalpb.TenantRow
	if err := decode(v, &r); err != nil {
		return err
	}
	if r.Tenant == nil {
		return errors.New("the row has no tenant")
	}
	t.working.setTenant(r.Tenant)
	return nil
}
