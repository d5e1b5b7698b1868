//test:package norace
//test:package slow

package tenants

import (
	"math"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestMinusZeroIsNotStored: release 0.9.0 leaves -0 out of a row, and later ones write it. Replicas must have the same rows.
func TestMinusZeroIsNotStored(t *testing.T) {
	var stored shoalpb.StoredTenant
	if err := setLimits(&stored, &types.TenantLimits{PublishRate: new(math.Copysign(0, -1))}); err != nil {
		t.Fatal(err)
	}
	if size := stored.Limits.SizeVT(); size != 0 {
		t.Errorf("the limits take %d bytes, want none", size)
	}
}
