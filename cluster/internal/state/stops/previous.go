package stops

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Nodes of 0.9.0 name a queue with the policy block among the subscribers of a Slowdown. They would refuse MQTT 5 at its stop.

// ForPrevious returns s for a cluster that has such nodes. They forget these subscribers after half a second.
func ForPrevious(s *shoalpb.Slowdown) *shoalpb.Slowdown {
	old := &shoalpb.Slowdown{Group: s.Group, Subscribers: slices.Clone(s.Subscribers), IsCut: s.IsCut, Progress: s.Progress}
	for _, stop := range s.Stops {
		switch {
		case stop.Policy != shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK, stop.Limit == string(shoalpb.LimitTenant):
			old.Stops = append(old.Stops, stop)
		case stop.Payer == 0: // block had no early stop for its own user
			old.Subscribers = append(old.Subscribers, &shoalpb.Starved{Client: stop.Client, Filters: stop.Filters, Rules: stop.Rules, Blocks: true})
		}
	}
	return old
}

// Split returns the stops and the starved subscribers of a Slowdown from a node of either release.
func Split(s *shoalpb.Slowdown) (stops []*shoalpb.Stop, starved []*shoalpb.Starved) {
	stops = slices.Clip(s.Stops)
	for _, x := range s.Subscribers {
		if x.Blocks {
			stops = append(stops, &shoalpb.Stop{Client: x.Client, Filters: x.Filters, Rules: x.Rules, Limit: string(shoalpb.LimitMessages), IsRead: true})
		} else {
			starved = append(starved, x)
		}
	}
	return stops, starved
}
