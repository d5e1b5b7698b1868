package broker

import "github.com/prometheus/client_golang/prometheus"

// Latencies returns only the histograms of delays, which cost far less to read than all metrics.
func (b *Broker) Latencies() prometheus.Collector {
	return prometheus.CollectorFunc(b.collectLatencies)
}

func (b *Broker) collectLatencies(ch chan<- prometheus.Metric) {
	for i, qos := range []string{"1", "2"} {
		ch <- b.metrics.ackDelays[i].Collect(descAckDelays, qos)
		ch <- b.metrics.deliveries[i].Collect(descDeliveries, qos)
		ch <- b.metrics.endToEnd[i].Collect(descEndToEnd, qos)
	}
}
