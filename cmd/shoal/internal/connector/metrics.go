package connector

import (
	"github.com/prometheus/client_golang/prometheus"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func newDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("shoal_connector_"+name, help, []string{"connector"}, nil)
}

var (
	descUp        = newDesc("up", "1 if the connector runs or is paused, 0 if it is retrying, waiting, stalled or orphaned. The node that leads its shard reports it.")
	descUntilFull = newDesc("full_in_seconds", "Time until the connector's queue is full, if it grows as it has lately. Absent if it does not grow.")
	descWritten   = newDesc("written_total", "Messages that the target has confirmed to this node.")
	descRejected  = newDesc("rejected_total", "Messages that the target has rejected and this node has set aside.")
	descFailures  = newDesc("failures_total", "Failed attempts of this node to reach the target or to write to it.")
	descReceived  = newDesc("received_total", "Messages that a bridge on this node has taken from the other broker.")
	descStale     = newDesc("stale_total", "Messages that a bridge on this node has dropped because of while-offline or max-age.")
	descUncertain = newDesc("uncertain_total", "Messages that a bridge on this node may have sent to a session that the other broker has lost. They are sent again.")
)

// stateMetrics are the metrics of the replicated state. The node that leads a connector's shard reports them.
var stateMetrics = []struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*shoalpb.ConnectorInfo) float64
}{
	{newDesc("paused", "1 if an operator has paused the connector."), prometheus.GaugeValue,
		func(i *shoalpb.ConnectorInfo) float64 { return oneIf(i.State.Paused) }},
	{newDesc("alarm", "1 if the connector's target has lost messages that it had committed."), prometheus.GaugeValue,
		func(i *shoalpb.ConnectorInfo) float64 { return oneIf(i.State.Alarm != "") }},
	{newDesc("queued_messages", "Messages that the connector has not written yet."), prometheus.GaugeValue,
		func(i *shoalpb.ConnectorInfo) float64 { return float64(queued(i)) }},
	{newDesc("queued_bytes", "Size of the messages that the connector has not written yet."), prometheus.GaugeValue,
		func(i *shoalpb.ConnectorInfo) float64 { return float64(queuedBytes(i)) }},
	{newDesc("oldest_queued_seconds", "Age of the first message that the connector has not written yet."), prometheus.GaugeValue,
		func(i *shoalpb.ConnectorInfo) float64 { return float64(oldestMs(i)) / 1000 }},
	{newDesc("set_aside_messages", "Messages that the target has rejected, and that wait for an operator."), prometheus.GaugeValue,
		func(i *shoalpb.ConnectorInfo) float64 { return float64(i.SetAside) }},
	{newDesc("dropped_total", "Messages that the connector's queue has lost, for example because it was full or cut."), prometheus.CounterValue,
		func(i *shoalpb.ConnectorInfo) float64 { return float64(i.Session.Dropped) }},
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descUp, descUntilFull, descWritten, descRejected, descFailures, descReceived, descStale, descUncertain} {
		ch <- d
	}
	for _, x := range stateMetrics {
		ch <- x.desc
	}
}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	up := map[string]bool{} // of the connectors that this node reports
	isUp := map[string]bool{}
	for _, j := range m.currentJobs() {
		p := j.currentProgress()
		state := p.shownState()
		isUp[j.Name] = state == Running || state == Paused
		ch <- prometheus.MustNewConstMetric(descWritten, prometheus.CounterValue, float64(j.written.Load()), j.Name)
		ch <- prometheus.MustNewConstMetric(descRejected, prometheus.CounterValue, float64(j.rejected.Load()), j.Name)
		ch <- prometheus.MustNewConstMetric(descFailures, prometheus.CounterValue, float64(j.failures.Load()), j.Name)
		ch <- prometheus.MustNewConstMetric(descReceived, prometheus.CounterValue, float64(j.received.Load()), j.Name)
		ch <- prometheus.MustNewConstMetric(descStale, prometheus.CounterValue, float64(j.stale.Load()), j.Name)
		ch <- prometheus.MustNewConstMetric(descUncertain, prometheus.CounterValue, float64(j.uncertain.Load()), j.Name)
	}
	for _, i := range m.look() {
		name := nameOf(i)
		if _, seen := up[name]; seen { // two shards have it for a moment while its slot moves
			continue
		}
		up[name] = isUp[name]
		for _, x := range stateMetrics {
			ch <- prometheus.MustNewConstMetric(x.desc, x.kind, x.value(i), name)
		}
		if left := m.secondsUntilFull(name); left != nil {
			ch <- prometheus.MustNewConstMetric(descUntilFull, prometheus.GaugeValue, float64(*left), name)
		}
	}
	for name, is := range up {
		ch <- prometheus.MustNewConstMetric(descUp, prometheus.GaugeValue, oneIf(is), name)
	}
}

func (m *Manager) secondsUntilFull(name string) *uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.queues[name].secondsUntilFull()
}
