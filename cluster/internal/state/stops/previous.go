package stops

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Nodes of 0.9.0 name a queue with the policy block among the subscribers of a Slowdown, and would refuse MQTT 5 at its stop.

func blocks(s *shoalpb.Stop) bool { return s.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK }

// ForPrevious returns s for a cluster that has such nodes. They forget it after half a second.
func ForPrevious(s *shoalpb.Slowdown) *shoalpb.Slowdown {
	s = &shoalpb.Slowdown{Group: s.Group, Subscribers: slices.Clone(s.Subscribers), Stops: s.Stops, IsCut: s.IsCut, Progress: s.Progress}
	for _, stop := range s.Stops {
		if blocks(stop) && stop.Payer == 0 {
			s.Subscribers = append(s.Subscribers, &shoalpb.Starved{Client: stop.Client, Filters: stop.Filters, Rules: stop.Rules, Blocks: true})
		}
	}
	return s
}

// Split returns the stops and the starved subscribers of a Slowdown from a node of either release.
func Split(s *shoalpb.Slowdown) (stops []*shoalpb.Stop, starved []*shoalpb.Starved) {
	stops = slices.Clip(s.Stops)
	isCurrent := slices.ContainsFunc(stops, blocks)
	for _, x := range s.Subscribers {
		if !x.Blocks {
			starved = append(starved, x)
		} else if !isCurrent {
			stops = append(stops, &shoalpb.Stop{Client: x.Client, Filters: x.Filters, Rules: x.Rules, Limit: string(shoalpb.LimitMessages), IsRead: true})
		}
	}
	return stops, starved
}
