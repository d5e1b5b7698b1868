package conformance

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// variant is what a rule is tested with: versions of the protocol and classes
// of sessions.
type variant uint8

const (
	v311 variant = 1 << iota
	v5
	transient
	durable
	v31 // beside everyVersion: what differs in MQTT 3.1

	everyVersion = v311 | v5
	every        = everyVersion | transient | durable
	every5       = v5 | transient | durable
	allDurable   = everyVersion | durable
	allTransient = everyVersion | transient
	durable5     = v5 | durable
	transient5   = v5 | transient
	both3        = v31 | v311 | transient | durable
	transient3   = v31 | v311 | transient
)

func (in variant) has(v packet.Version, keep bool) bool {
	version := map[packet.Version]variant{packet.V31: v31, packet.V311: v311, packet.V5: v5}[v]
	class := transient
	if keep {
		class = durable
	}
	return in&version != 0 && in&class != 0
}

// rule is a statement of the standard and its test.
type rule struct {
	name string
	in   variant
	test func(*scene)
}

// check runs rules, each in its variants, side by side on one cluster. Virtual time has no subtests,
// so these wait outside it, and are told of failures.
func check(t *testing.T, rules []rule) {
	var runs []func(*testing.T, *site)
	add := func(r rule, v packet.Version, keep bool, via transport) {
		if !r.in.has(v, keep) {
			return
		}
		class := map[bool]string{false: "transient", true: "durable"}[keep]
		t.Run(fmt.Sprintf("%s/%v %s over %v", r.name, v, class, via), func(subtest *testing.T) {
			runs = append(runs, func(t *testing.T, at *site) { r.test(at.newScene(reporter{subtest, t}, v, keep, via)) })
			subtest.Parallel() // returns when the whole test has
		})
	}
	for _, r := range rules {
		newest := packet.V31
		for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
			for _, via := range []transport{overTCP, overTenantListener} {
				add(r, v, false, via)
				add(r, v, true, via)
			}
			if r.in.has(v, false) || r.in.has(v, true) {
				newest = v
			}
		}
		if number, _, _ := strings.Cut(r.name, " "); slices.Contains(crossSection, t.Name()+"/"+number) {
			for via := overTLS; via <= overWebSocketTLS; via++ {
				add(r, newest, r.in&transient == 0, via)
			}
		}
	}
	onCluster(t, func(t *testing.T, at *site) {
		at.cluster.AddTenants(tenant.Tenant)
		var running sync.WaitGroup
		for _, run := range runs {
			running.Go(func() { run(t, at) })
		}
		running.Wait()
	})
}

// reporter is a subtest as a goroutine in virtual time can use it.
type reporter struct {
	*testing.T
	virtual *testing.T
}

func (r reporter) Cleanup(f func())         { r.virtual.Cleanup(f) }
func (r reporter) Context() context.Context { return r.virtual.Context() }
func (r reporter) FailNow()                 { r.Fail(); runtime.Goexit() }
func (r reporter) Fatal(args ...any)        { r.Helper(); r.Error(args...); runtime.Goexit() }

func (r reporter) Fatalf(format string, args ...any) {
	r.Helper()
	r.Fatal(fmt.Sprintf(format, args...))
}
