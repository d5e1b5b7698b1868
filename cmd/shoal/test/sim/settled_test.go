package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

// awaitHealed checks that a cluster without faults gets into good order by itself.
func (w *world) awaitHealed() bool {
	err := until(2*time.Minute, w.isHealed)
	if err != nil {
		w.Violate(healing, "", "after two minutes without faults, %v", err)
	}
	return err == nil
}

func (w *world) isHealed() error {
	all := w.machines()
	for _, m := range all {
		if p := m.process.Load(); p == nil {
			return fmt.Errorf("%s does not run", m)
		} else if err := p.Node().Ready(); err != nil {
			return fmt.Errorf("%s is not ready: %w", m, err)
		}
	}
	if len(w.ready()) < len(all) {
		return errors.New("a node is drained")
	}
	o := all[0].process.Load().Node().Overview(w.running)
	for _, s := range o.Shards {
		ok := s.Leader != "" && s.Slots > 0 && len(s.Replicas) == min(o.ReplicaCount, len(all))
		for _, r := range s.Replicas {
			ok = ok && r.Change == "" && (r.State == "leader" || r.State == "follower")
		}
		if !ok {
			return fmt.Errorf("%s has %d slots, the leader %q and the replicas %v (%s)", s.Shard, s.Slots, s.Leader, s.Replicas, o.Waiting)
		}
	}
	return nil
}

// awaitServing returns when all nodes have had to serve for so long that each has been probed.
func (w *world) awaitServing() {
	err := until(time.Minute, func() error {
		for _, p := range w.processes() {
			if !w.isUndisturbed(p, time.Now().Add(-3*time.Second)) {
				return fmt.Errorf("%s does not stay ready, or a group has no majority", p)
			}
		}
		return nil
	})
	if err != nil {
		w.Violate(healing, "", "without faults, %v", err)
	}
}

// checkSettled checks a cluster whose clients have got everything. Nothing is left in it, replicas are equal,
// and the counters add up.
func (w *world) checkSettled() {
	w.awaitInTurn([]lastCheck{{healing, w.noFileIsLeft}, {healing, w.replicasAgree}, {accounts, w.accountsBalance}})
}

// lastCheck returns an error until a cluster at rest keeps a promise.
type lastCheck struct {
	promise string
	f       func() error
}

// awaitInTurn gives each check a minute, and reports the first that fails. One that has passed is not asked again: shards
// at rest still commit now and then, and a follower that has yet to learn of it would hide what a later check finds.
func (w *world) awaitInTurn(checks []lastCheck) (ok bool) {
	for _, check := range checks {
		if err := until(time.Minute, check.f); err != nil {
			w.Violate(check.promise, "", "in the end %v", err)
			return false
		}
	}
	return true
}

// replicasAgree returns an error unless all replicas of each group have the same state.
func (w *world) replicasAgree() error {
	seen := map[string]report.GroupDigest{}
	for _, p := range w.processes() {
		for _, d := range p.Node().Digests() {
			other, ok := seen[d.Group]
			if ok && other.Applied == d.Applied && other.Digest != d.Digest {
				w.Violate(healing, "", "replicas of %s differ at index %d", d.Group, d.Applied)
				return nil
			}
			if seen[d.Group] = d; ok && other.Applied != d.Applied {
				return fmt.Errorf("%s has %s at index %d, another node at %d", p, d.Group, d.Applied, other.Applied)
			}
		}
	}
	return nil
}

// accountsBalance checks the equations of docs/reference/monitoring.md and of ShardCounters,
// and compares the counted losses with the real ones.
func (w *world) accountsBalance() error {
	var overflowed, refused float64
	for _, p := range w.processes() {
		sum := p.figures()
		if in, out := sum("messages_matched_total"), sum("messages_delivered_total")+sum("messages_queued")+sum("messages_dropped_total"); in != out {
			return fmt.Errorf("%s has matched %v messages, but delivered, queued and dropped %v", p, in, out)
		}
		lost := sum("messages_dropped_total", "dropped_oldest", "memory")
		if !stuckOverflows.If(p.hadSlowReader.Load()) { // only QoS 0 is dropped for this reason
			lost += sum("messages_dropped_total", "output_full")
		}
		if !stuckOverflows.If(p.hadStuckReader.Load()) {
			lost += sum("messages_dropped_total", "queue_full")
		}
		if lost > 0 {
			return fmt.Errorf("%s has dropped %v messages for clients that keep up", p, lost)
		}
		for _, g := range p.Node().Status().Groups {
			if g.Group == "directory" || g.State != "Leader" {
				continue
			}
			if g.Outbox > 0 {
				return fmt.Errorf("%s has %d messages in its outboxes", g.Group, g.Outbox)
			}
			of := func(name string, labels ...string) float64 { return sum("shard_"+name+"/"+g.Group, labels...) }
			out := of("messages_acked_total") + of("messages_redispatched_total") + of("messages_transferred_total") + of("queued_messages") +
				of("messages_dropped_total", "expired", "session_ended", "dropped_oldest", "not_authorized", "packet_too_large", "refused_by_client")
			if in := of("messages_enqueued_total"); in != out {
				return fmt.Errorf("%s has enqueued %v messages, but accounts for %v", g.Group, in, out)
			}
			overflowed += of("messages_dropped_total", "dropped_oldest", "queue_full", "rejected")
			if w.mayStopPublishers() { // a message counts each time that it is refused
				refused += of("messages_dropped_total", "rejected")
			}
		}
	}
	overflowed -= float64(w.droppedElsewhere.Load())
	if least, most := w.ledger.Overflowed(); overflowed < float64(least) || overflowed-refused > float64(most) {
		return fmt.Errorf("full queues have lost %d to %d messages, but the shards count %v", least, most, overflowed)
	}
	return nil
}

// figures returns a function that adds up the samples of a metric: all, or those with one of some reasons or nodes. The name has no
// prefix, and is followed by /group for a metric of a shard.
func (p *process) figures() func(name string, reasons ...string) float64 {
	sums := map[[2]string]float64{}
	families, _ := p.Metrics().Gather() // what is missing does not balance
	for _, f := range families {
		for _, m := range f.Metric {
			name, value := f.GetName(), m.GetCounter().GetValue()+m.GetGauge().GetValue()
			labels := map[string]string{}
			for _, l := range m.Label {
				labels[l.GetName()] = l.GetValue()
			}
			if g := labels["group"]; g != "" {
				name += "/" + g
			}
			if sums[[2]string{name}] += value; len(labels) > 0 {
				sums[[2]string{name, "=" + labels["reason"] + labels["node"]}] += value
			}
		}
	}
	return func(name string, reasons ...string) (sum float64) {
		if len(reasons) == 0 {
			return sums[[2]string{"shoal_" + name}]
		}
		for _, reason := range reasons {
			sum += sums[[2]string{"shoal_" + name, "=" + reason}]
		}
		return sum
	}
}
