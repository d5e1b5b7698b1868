package broker

import "github.com/shoalmq/shoal/broker/internal/delivery"

// Failures counts the dropped messages and the refused publishes since the start, by the reasons in their metrics.
// It leaves out what shards count too.
func (b *Broker) Failures() (dropped, refused map[string]uint64) {
	dropped, refused = map[string]uint64{}, map[string]uint64{}
	for reason, name := range delivery.ReasonNames {
		dropped[name] = b.metrics.dropped[reason].Load()
	}
	for reason, name := range refusalNames {
		refused[name] = b.metrics.publishRefused[reason].Load()
	}
	return dropped, refused
}
