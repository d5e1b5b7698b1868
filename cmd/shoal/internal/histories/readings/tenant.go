package readings

import (
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
)

// A tenant has an index of its own, which gets only its messages, by its names. The common index could not serve: an entry keeps
// the fields and samples of an earlier tenant with the same mountpoint.

// inTenant returns a scanner that visits the records of others with nothing but their offset and time. It ends where the tenant
// was added.
func (scan scanner) inTenant(ns *topic.Namespace) scanner {
	return func(from, to uint64, visit func(record)) (uint64, error) {
		isOlder := false
		rest, err := scan(from, to, func(r record) {
			isOlder = r.wallUs < ns.CreatedUs
			own := record{offset: r.offset, wallUs: r.wallUs}
			if name, ok := ns.Unmount(r.topic); ok && !isOlder {
				own.topic, own.payload = name, r.payload
				own.publisher, _ = ns.UnmountClient(r.publisher)
			}
			visit(own)
		})
		if isOlder && err == nil {
			return from, nil
		}
		return rest, err
	}
}

// withoutCommand replaces the command in a result of view.advice, which a tenant cannot run.
func withoutCommand(advice string) string {
	if !strings.Contains(advice, "shoal history change ") {
		return advice
	}
	doubt, _, _ := strings.Cut(advice, "; ")
	return doubt + "; the operator can tell the history which fields name the device and the time"
}
