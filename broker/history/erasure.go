package history

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ErasedBy returns the place of the first filter by which e selects a topic, or -1. An erased message has the empty topic.
func ErasedBy(e *shoalpb.Erasure, name string) int {
	if name == "" {
		return -1
	}
	if e.Tenant != "" {
		if _, isOwn := (&topic.Namespace{Tenant: e.Tenant, Mountpoint: e.Mountpoint}).Unmount(name); !isOwn {
			return -1
		}
	}
	return slices.IndexFunc(e.Filters, func(filter string) bool { return topic.MatchOne(filter, name) })
}
