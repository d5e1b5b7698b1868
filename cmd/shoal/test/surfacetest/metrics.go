package surfacetest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cluster"
)

var (
	typeLine   = regexp.MustCompile(`(?m)^# TYPE (shoal_\w+) (\w+)\n\w+(\{.*\})?`)
	descLabels = regexp.MustCompile(`fqName: "(\w+)".*constLabels: (\{.*\}), variableLabels: \{(.*)\}\}$`)
	labelPair  = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
)

// metrics returns the metrics of the present program, with their types and labels. The node must
// run this program. It writes files to the directory temp.
func metrics(n *node, temp string) (Surface, error) {
	// A scrape lacks the metrics that have no samples yet, so ask the collectors too.
	s := Surface{}
	broker.New(broker.Config{Metrics: describer{s}})
	c, err := cluster.Open(cluster.Config{
		NodeID: "a", DataDir: temp, GossipAddr: "127.0.0.1:0", RPCAddr: "127.0.0.1:0", BootstrapExpect: 1, Shards: 1, Metrics: describer{s},
	})
	if err != nil {
		return nil, err
	}
	if err := c.Close(context.Background()); err != nil {
		return nil, err
	}
	return s, s.addScraped(n)
}

// lateMetrics stand for those that a node reports only when it leads a shard, or has a stream to a
// group. It may be ready before that.
var lateMetrics = []string{"metric shoal_shard_wills_total", "metric shoal_stream_commands_waiting"}

// addScraped adds what the node reports, because only a scrape shows types.
func (s Surface) addScraped(n *node) error {
	// shoal_health_problems appears with the first check. Releases without this route lack the metric too.
	if _, _, err := n.get("/api/v1/health"); err != nil {
		return err
	}
	poll, deadline := time.Tick(20*time.Millisecond), time.After(5*time.Minute)
	for {
		_, page, err := n.get("/metrics")
		if err != nil {
			return err
		}
		for _, m := range typeLine.FindAllStringSubmatch(page, -1) {
			s.add("metric "+m[1], m[2])
			s.addLabels("metric "+m[1], m[3])
		}
		if !slices.ContainsFunc(lateMetrics, s.lacksType) {
			return nil
		}
		select {
		case <-poll:
		case <-deadline:
			return fmt.Errorf("the node does not report all of %q", lateMetrics)
		}
	}
}

// lacksType reports whether the metric exists and only its labels are known.
func (s Surface) lacksType(item string) bool {
	properties, exists := s[item]
	return exists && !slices.ContainsFunc(properties, func(p string) bool { return !strings.HasPrefix(p, "{") })
}

// addLabels adds the names in a text such as {a="1",b="2"}.
func (s Surface) addLabels(item, pairs string) {
	for _, m := range labelPair.FindAllStringSubmatch(pairs, -1) {
		s.add(item, "{"+m[1]+"}")
	}
}

// describer is a prometheus.Registerer that adds the metrics of collectors to a Surface.
type describer struct{ Surface }

func (d describer) Register(c prometheus.Collector) error {
	descriptions := make(chan *prometheus.Desc)
	go func() {
		defer close(descriptions)
		c.Describe(descriptions)
	}()
	for description := range descriptions {
		m := descLabels.FindStringSubmatch(description.String())
		if m == nil {
			panic("a metric is described in an unknown form: " + description.String())
		}
		item := "metric " + m[1]
		d.add(item, vectorType(c)...)
		d.addLabels(item, m[2])
		for label := range strings.FieldsFuncSeq(m[3], func(r rune) bool { return r == ',' }) {
			d.add(item, "{"+label+"}")
		}
	}
	return nil
}

func (d describer) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		_ = d.Register(c)
	}
}

func (describer) Unregister(prometheus.Collector) bool { return false }

// vectorType returns the type of a metric with labels, which may have no samples to show it.
func vectorType(c prometheus.Collector) []string {
	switch c.(type) {
	case *prometheus.CounterVec:
		return []string{"counter"}
	case *prometheus.GaugeVec:
		return []string{"gauge"}
	case *prometheus.HistogramVec:
		return []string{"histogram"}
	}
	return nil
}
