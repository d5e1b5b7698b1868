package mosquitto

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file makes a tenant of each mount point.

func mountPoint(_ *conversion, l *listener, s *setting) error {
	_, err := s.text()
	l.mount = s
	return err
}

// convertMountPoints gives the listeners with a mount point their tenant. items have their rules already.
func convertMountPoints(all []*listener, items []config.Listener) {
	tenants := map[string]string{} // by mount point
	for i, l := range all {
		if l.mount == nil {
			continue
		}
		mountpoint, item := l.mount.value, &items[i]
		overlaps := func(other *listener) bool {
			return other.mount != nil && other.mount.value != mountpoint && (strings.HasPrefix(other.mount.value, mountpoint) || strings.HasPrefix(mountpoint, other.mount.value))
		}
		if tenants[mountpoint] == "" {
			tenants[mountpoint] = newTenantName(mountpoint, tenants)
		}
		item.Tenant = tenants[mountpoint] // also if it is closed: opened as it is, it must not serve the operator's topics
		switch err := topic.CheckMountpoint(mountpoint); {
		case !strings.HasSuffix(mountpoint, "/"):
			l.remarks.add(closing, l.mount, "the listener is closed, because %q has no final slash: Mosquitto joins it to the first level of each topic, and a tenant's mountpoint is whole levels. Add a tenant %s, and change the topics of other listeners' clients",
				mountpoint, item.Tenant)
		case err != nil:
			l.remarks.add(closing, l.mount, "the listener is closed, because %q cannot be the mountpoint of the tenant %s: %v", mountpoint, item.Tenant, err)
		case slices.ContainsFunc(all, overlaps):
			l.remarks.add(closing, l.mount, "these listeners are closed, because one mount point begins with another, and the mountpoints of tenants cannot overlap")
		default:
			if item.ACLFile != "" {
				l.remarks.add(closing, l.mount, "the listener is closed, because Mosquitto's access rules name topics with the mount point, and Shoal's without. Give it an acl-file whose topics do not begin with %s", mountpoint)
			}
			l.remarks.add(blocker, l.mount, "its clients are refused until you run: shoal tenant add %s --mountpoint %s", item.Tenant, value.ShellWord(mountpoint))
			l.remarks.add(note, l.mount, "a tenant also has Client Identifiers, Share Names and topics with $ of its own (docs/tenants.md)")
		}
	}
}

var notInTenantName = lazyregexp.New(`[^A-Za-z0-9_]+`)

// newTenantName returns a name that is like a mount point, and none of the values of taken.
func newTenantName(mountpoint string, taken map[string]string) string {
	name := strings.Trim(notInTenantName.ReplaceAllString(mountpoint, "-"), "-")
	if name == "" || topic.CheckTenant(name+"-000") != nil {
		name = "tenant"
	}
	free := name
	for n := 2; slices.Contains(slices.Collect(maps.Values(taken)), free); n++ {
		free = fmt.Sprint(name, "-", n)
	}
	return free
}
