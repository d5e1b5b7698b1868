package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// This file has what a seed draws. Each seed leaves out most of what there is (swarm testing). So the rest comes often, rare
// things meet, and a seed is cheap.

// part is a part of the load, with its checks.
type part struct {
	percent int    // of the seeds draw it
	needs   string // another part
}

// parts has all that seeds choose from. Of connector, bridge and edits, only the first that a seed has runs.
var parts = map[string]part{
	"clients":    {25, ""},        // publishers and subscribers of every kind, which come and go
	"probes":     {35, ""},        // short visits that test one promise each
	"users":      {25, ""},        // users of the cluster that are added and revoked
	"health":     {25, ""},        // the list of problems is compared with the truth
	"tails":      {50, ""},        // short queues continue in files
	"habits":     {12, ""},        // applications that make mistakes
	"neighbours": {6, ""},         // small disks, and sessions that want more than their share
	"sleepers":   {20, ""},        // offline sessions with small queues, denied and expired messages, and changing limits and rules
	"shortage":   {10, ""},        // absent readers fill the disks or the limit for all queues; it excludes the other loads
	"waits":      {15, ""},        // users and tenants share small disks, and only the right publishers may wait; it excludes the other loads
	"histories":  {15, "clients"}, // histories of messages, and their readers
	"connector":  {15, "clients"}, // a connector whose target fails
	"bridge":     {12, "clients"}, // a bridge whose other broker fails
	"edits":      {35, ""},        // a connector that the operator changes
	"plant":      {60, ""},        // controllers that command their devices
	"qos0":       {35, ""},        // slow, hung and offline readers of QoS 0, with a few alarms
	"far":        {50, ""},        // clients are 0, 50 or 300 ms away, and nodes up to 30 ms apart; not beside neighbours, whose users are their addresses
	"calm":       {40, ""},        // the faults begin late, so that they excuse no drop of QoS 0 for a while
	"pauses":     {35, "plant"},   // faults last some seconds, and half of them cut a node off: connections outlive fences
	"crowd":      {20, "plant"},   // a fleet of devices that connect at once
	"commands":   {30, "plant"},   // an operator who kicks, bans and deletes devices
}

// withNeeded returns names and the parts that they need, in order.
func withNeeded(names []string) []string {
	for _, name := range names {
		if needed := parts[name].needs; needed != "" {
			names = append(names, needed)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func newPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{settings: newSettings(r), seed: seed, overlap: pick(r, 1, 2, 2, 3), gap: pick(r, 2*time.Second, 6*time.Second)}
	p.lasts = pick(r, 30*time.Second, 50*time.Second, 80*time.Second)
	names := slices.Sorted(maps.Keys(acts))
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	p.acts = names[:pick(r, 3, 5, 8, len(names))]
	slices.Sort(p.acts)
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		if r.IntN(100) < parts[name].percent {
			p.parts = append(p.parts, name)
		}
	}
	if p.has("shortage") {
		p = p.withOnly("shortage")
	} else if p.has("waits") {
		p = p.withOnly("waits")
	} else if p.parts = withNeeded(p.parts); !p.has("clients") && !p.has("qos0") { // no seed is without messages
		p.parts = withNeeded(append(p.parts, "plant"))
	}
	if p.has("pauses") {
		p.overlap = 1
	}
	return p.withPolicyForParts()
}

// withOnly replaces the loads of a plan by one.
func (p plan) withOnly(load string) plan {
	p.parts = withNeeded(append(slices.DeleteFunc(slices.Clone(p.parts), func(name string) bool { return name != "tails" && name != "far" }), load))
	return p
}

// withPolicyForParts gives the parts shortage and waits the default policy in place of one that drops messages.
func (p plan) withPolicyForParts() plan {
	if (p.has("shortage") || p.has("waits")) && dropsForRoom(p.overflow) {
		p.overflow = ""
	}
	return p
}

// newSettings draws the configuration. keys_test.go says why other keys stay as they are.
func newSettings(r *rand.Rand) settings {
	return settings{
		nodes: pick(r, 1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7), shards: pick(r, 1, 2, 2, 3, 4),
		detection:    pick(r, "fast", "normal", "normal", "normal", "slow"),
		failureGrace: pick(r, 0, 4*time.Second, failureGrace, failureGrace, failureGrace, 20*time.Second),
		queueMemory:  pick(r, 4<<10, 0), logEngine: pick(r, "segments", "segments", "segments", "bbolt"),
		strategy:    pick(r, "round-robin", "random", "sticky", "hash", "local"),
		overflow:    pick(r, append([]string{"", ""}, overflowPolicies...)...),
		clockBehind: pick(r, 0, 0, 0, 24*time.Hour),
		replicas:    pick(r, 3, 3, 5), repairAfter: pick(r, 3*time.Second, 10*time.Second, 10*time.Minute),
		drainDelay: pick(r, 0, 0, 2*time.Second),
		flags: few(r, pick(r, "--commit-interval=0s", "--commit-interval=4ms", "--commit-interval=25ms", "--commit-interval=60ms"),
			"--overlapping-subscriptions=single", "--client-status=true"),
		plantLimits: few(r, pick(r, "max-in-flight=1", "max-in-flight=8"), pick(r, "receive-maximum=2", "receive-maximum=20")),
	}
}

var overflowPolicies = []string{"auto", "drop-oldest", "drop-new", "reject", "block"}

// few returns about a third of list.
func few[T any](r *rand.Rand, list ...T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(T) bool { return !oneIn(r, 3) })
}

// some returns about two thirds of list, and at least one.
func some[T any](r *rand.Rand, list ...T) []T {
	if kept := slices.DeleteFunc(slices.Clone(list), func(T) bool { return oneIn(r, 3) }); len(kept) > 0 {
		return kept
	}
	return []T{pick(r, list...)}
}
