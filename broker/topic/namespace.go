package topic

import (
	"errors"
	"fmt"
	"strings"
)

// A tenant's clients use their own names, and the broker translates them where a packet comes in or goes out. For the tenant
// acme with the mountpoint "acme/":
//
//	                   the tenant's name   the cluster's name
//	topic              ovens/1             acme/ovens/1
//	topic with $       $SYS/clients/#      $tenant/acme/$SYS/clients/#
//	Share Name         $share/g/jobs       $share/acme:g/acme/jobs
//	Client Identifier  plc-7               $tenant/acme/plc-7
//
// Topics that begin with $ lie outside the mountpoint, because the tenant's filter "#" must not match them.

const (
	// TenantPrefix, a tenant's name and a slash begin its Client Identifiers and its topics with $.
	TenantPrefix = TenantLevel + separator
	// TenantLevel is the first level of these topics.
	TenantLevel = "$tenant"
	// shareSeparator follows the tenant's name in a Share Name.
	shareSeparator = ":"

	// MaxTenantBytes bounds the name of a tenant.
	MaxTenantBytes = 64
	// maxMountpointBytes and maxMountpointLevels keep nearly all of MaxBytes and MaxLevels for the tenant.
	maxMountpointBytes, maxMountpointLevels = 256, 8
)

// Namespace translates between the names of a tenant and those of the cluster. It is immutable. The nil Namespace is the
// operator's, whose names are those of the cluster.
type Namespace struct {
	Tenant string
	// Mountpoint is valid by CheckMountpoint.
	Mountpoint string
	// CreatedUs is when the tenant was added, in microseconds since 1970. It tells a tenant from an earlier one of its name,
	// and the tenant reads no older message of a history.
	CreatedUs uint64
}

// CheckTenant returns an error unless name can be that of a tenant.
func CheckTenant(name string) error {
	isOther := func(r rune) bool {
		return r != '-' && r != '_' && r != '.' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	if name == "" || len(name) > MaxTenantBytes || strings.ContainsFunc(name, isOther) {
		return fmt.Errorf("want 1 to %d letters, digits, dots, hyphens or underscores", MaxTenantBytes)
	}
	return nil
}

// CheckMountpoint returns an error unless a tenant's topics can lie below this prefix.
func CheckMountpoint(mountpoint string) error {
	_, hasControl := FindControl(mountpoint)
	switch {
	case !strings.HasSuffix(mountpoint, separator) || mountpoint == separator:
		return errors.New("want one or more topic levels and a final slash, such as acme/ or customers/acme/")
	case isReserved(mountpoint):
		return errors.New("want no $ at the beginning")
	case len(mountpoint) > maxMountpointBytes || strings.Count(mountpoint, separator) > maxMountpointLevels:
		return fmt.Errorf("want at most %d bytes and %d levels", maxMountpointBytes, maxMountpointLevels)
	case hasControl:
		return errors.New("want no control character")
	}
	return ValidateName(mountpoint)
}

// JoinTenant returns the cluster's name for a tenant's Client Identifier, or for its topic that begins with $. The tenant ""
// is the operator.
func JoinTenant(tenant, own string) string {
	if tenant == "" {
		return own
	}
	return TenantPrefix + tenant + separator + own
}

// SplitTenant undoes JoinTenant.
func SplitTenant(name string) (tenant, own string) {
	if rest, ok := strings.CutPrefix(name, TenantPrefix); ok {
		if tenant, own, ok = strings.Cut(rest, separator); ok && tenant != "" {
			return tenant, own
		}
	}
	return "", name
}

// Name returns the name of the tenant, "" for the operator.
func (n *Namespace) Name() string {
	if n == nil {
		return ""
	}
	return n.Tenant
}

// MountClient returns the cluster's name for a Client Identifier.
func (n *Namespace) MountClient(own string) string { return JoinTenant(n.Name(), own) }

// UnmountClient undoes MountClient. ok is false for a client of somebody else.
func (n *Namespace) UnmountClient(client string) (own string, ok bool) {
	if n == nil {
		return client, true
	}
	if tenant, own := SplitTenant(client); tenant == n.Tenant {
		return own, true
	}
	return "", false
}

// Mount returns the cluster's name for a Topic Name, or for a Topic Filter without $share. "" stays so. The result may be too long
// or too deep to be valid.
func (n *Namespace) Mount(own string) string {
	switch {
	case n == nil || own == "":
		return own
	case isReserved(own):
		return JoinTenant(n.Tenant, own)
	}
	return n.Mountpoint + own
}

// Unmount undoes Mount. ok is false for all names that Mount cannot return. Three such kinds match the tenant's "#": "acme",
// "acme/" and "acme/$x".
func (n *Namespace) Unmount(name string) (own string, ok bool) {
	if n == nil {
		return name, true
	}
	if own, ok = strings.CutPrefix(name, n.Mountpoint); ok && own != "" && !isReserved(own) {
		return own, true
	}
	if own, ok = n.UnmountClient(name); ok && isReserved(own) {
		return own, true
	}
	return "", false
}

// MountFilter is Mount for the filter of a SUBSCRIBE or UNSUBSCRIBE, which may have $share. An invalid one stays as it is, so
// that it is refused for its own fault.
func (n *Namespace) MountFilter(own string) string {
	if n == nil {
		return own
	}
	switch share, filter, shared, err := ParseShare(own); {
	case err != nil:
		return own
	case shared:
		return sharePrefix + n.Tenant + shareSeparator + share + separator + n.Mount(filter)
	}
	return n.Mount(own)
}

// UnmountFilter undoes MountFilter for a valid filter.
func (n *Namespace) UnmountFilter(filter string) (own string, ok bool) {
	rest, shared := strings.CutPrefix(filter, sharePrefix)
	if n == nil || !shared {
		return n.Unmount(filter)
	}
	rest, isOwnShare := strings.CutPrefix(rest, n.Tenant+shareSeparator)
	share, filter, _ := strings.Cut(rest, separator)
	if own, ok = n.Unmount(filter); !ok || !isOwnShare {
		return "", false
	}
	return sharePrefix + share + separator + own, true
}

// TenantOfShare returns the tenant whose Share Name this is if that tenant exists, and "" for a name that no tenant can have.
func TenantOfShare(name string) string {
	if tenant, _, ok := strings.Cut(name, shareSeparator); ok {
		return tenant
	}
	return ""
}

// Filters returns two Topic Filters that together match all topics of a tenant, and none of another. n is not nil.
func (n *Namespace) Filters() []string {
	return []string{n.Mountpoint + "#", JoinTenant(n.Tenant, "#")}
}
