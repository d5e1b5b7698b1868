package servertest

import (
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// AddTenants stores tenants with their default mountpoints, without the API.
func (c *Cluster) AddTenants(names ...string) {
	c.t.Helper()
	var changes []*shoalpb.UserChange
	for _, name := range names {
		changes = append(changes, &shoalpb.UserChange{Tenant: &shoalpb.StoredTenant{Name: name, Mountpoint: name + "/", CreatedUs: uint64(time.Now().UnixMicro())}})
	}
	if err := c.Processes()[0].Node().ChangeUsers(c.t.Context(), func(*directory.Users) ([]*shoalpb.UserChange, error) { return changes, nil }); err != nil {
		c.t.Fatal(err)
	}
}
