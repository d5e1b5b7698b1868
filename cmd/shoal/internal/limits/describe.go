package limits

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
)

// Describe returns the limits that a user has as such or by a group, and where each comes from. file is this node's configuration.
func Describe(all *directory.Users, file *config.Limits, name string, groups []string) (list []types.UserLimit) {
	add := func(l *config.UserLimits, from types.UserLimit) {
		for _, f := range plan.FieldsOf(l) {
			if !slices.ContainsFunc(list, func(x types.UserLimit) bool { return x.Key == f.Name }) {
				from.Key, from.Value = f.Name, f.Value
				list = append(list, from)
			}
		}
	}
	if l := ofUser(all.Limits, name, groups); l != nil {
		add(decode(l.Definition), types.UserLimit{Source: types.LimitOfCluster, Group: l.Group, ManagedBy: l.ManagedBy})
	}
	if l, group := entryOf(file, name, groups); l != nil {
		add(l, types.UserLimit{Source: types.LimitOfFile, Group: group})
	}
	return list
}
