package api

import (
	"context"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// willingTenants accepts every request.
type willingTenants struct{}

func (willingTenants) List(context.Context, string, string, int) (p report.Page[types.Tenant], _ error) {
	return p, nil
}
func (willingTenants) Show(context.Context, string) (t types.Tenant, _ error)         { return t, nil }
func (willingTenants) Add(context.Context, types.NewTenant) (t types.Tenant, _ error) { return t, nil }
func (willingTenants) Change(context.Context, types.TenantChange) (t types.Tenant, _ error) {
	return t, nil
}
func (willingTenants) Remove(context.Context, types.TenantRemoval) (r types.TenantRemoved, _ error) {
	return r, nil
}
