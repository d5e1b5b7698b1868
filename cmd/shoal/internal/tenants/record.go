package tenants

import (
	"cmp"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file checks what operators give, and converts between the API's types and the stored ones.

// fromDefinition checks a definition, and returns its tenant. An error begins with the field.
func fromDefinition(d *types.TenantDefinition) (*shoalpb.StoredTenant, error) {
	t := &shoalpb.StoredTenant{Name: d.Name, Mountpoint: cmp.Or(d.Mountpoint, d.Name+"/"), Description: d.Description, Disabled: d.Disabled}
	if err := topic.CheckTenant(t.Name); err != nil {
		return nil, fmt.Errorf("name: %.80q: %w", t.Name, err)
	}
	if err := topic.CheckMountpoint(t.Mountpoint); err != nil {
		return nil, fmt.Errorf("mountpoint: %.80q: %w", t.Mountpoint, err)
	}
	return t, cmp.Or(users.CheckText("description", t.Description), setLimits(t, &d.Limits))
}

// setLimits changes the limits that given has.
func setLimits(t *shoalpb.StoredTenant, given *types.TenantLimits) error {
	l := cmp.Or(t.Limits, &shoalpb.TenantLimits{})
	t.Limits = l
	return cmp.Or(
		setLimit("max_connections", &l.MaxConnections, given.MaxConnections),
		setLimit("publish_rate", &l.PublishRate, given.PublishRate),
		setLimit("publish_bytes_rate", &l.PublishBytesRate, given.PublishBytesRate),
		setLimit("max_sessions", &l.MaxSessions, given.MaxSessions),
		setLimit("max_retained_messages", &l.MaxRetainedMessages, given.MaxRetainedMessages),
		setLimit("max_backlog_bytes", &l.MaxBacklogBytes, given.MaxBacklogBytes),
	)
}

func setLimit[S, G uint64 | float64](field string, stored *S, given *G) error {
	if given == nil {
		return nil
	}
	if *given < 0 || *given > types.MaxTenantLimit {
		return fmt.Errorf("%s: %w", field, types.ErrTenantLimit)
	}
	*stored = max(S(*given), 0) // not -0: releases encode it differently, so their replicas would differ
	return nil
}

func limitsOf(t *shoalpb.StoredTenant) types.TenantLimits {
	l := t.Limits
	return types.TenantLimits{
		MaxConnections: orNil(l.GetMaxConnections()), PublishRate: orNil(l.GetPublishRate()), PublishBytesRate: orNil(uint64(l.GetPublishBytesRate())),
		MaxSessions: orNil(l.GetMaxSessions()), MaxRetainedMessages: orNil(l.GetMaxRetainedMessages()), MaxBacklogBytes: orNil(l.GetMaxBacklogBytes()),
	}
}

func orNil[T uint64 | float64](limit T) *T {
	if limit == 0 {
		return nil
	}
	return &limit
}

func describe(t *shoalpb.StoredTenant) types.Tenant {
	return types.Tenant{
		Name: t.Name, Mountpoint: t.Mountpoint, Description: t.Description, Created: time.UnixMicro(int64(t.CreatedUs)).UTC(),
		Disabled: t.Disabled, Removing: t.Removing, Limits: limitsOf(t), ManagedBy: t.ManagedBy,
	}
}

func revisionOf(t *shoalpb.StoredTenant) string {
	return types.RevisionOf(t.CreatedUs, t.Description, t.Disabled, limitsOf(t))
}

func namespaceOf(t *shoalpb.StoredTenant) *topic.Namespace {
	return &topic.Namespace{Tenant: t.Name, Mountpoint: t.Mountpoint, CreatedUs: t.CreatedUs}
}
