package pubsub

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/shoalmq/shoal/cmd/internal/tally"
)

// result is what bench prints.
type result struct {
	Scenario     string  `json:"scenario"`
	Seconds      float64 `json:"seconds"` // until the last message had arrived
	Connected    int64   `json:"connected,omitempty"`
	Publishers   int     `json:"publishers,omitempty"`
	Subscribers  int     `json:"subscribers,omitempty"`
	QoS          uint8   `json:"qos"`
	Sent         int64   `json:"sent"`
	Unsent       int64   `json:"unsent"` // were due, but the server did not take them in time
	Acknowledged int64   `json:"acknowledged"`
	Delivered    int64   `json:"delivered"`
	Lost         int64   `json:"lost"`
	Doubled      int64   `json:"doubled"`
	Reconnects   int64   `json:"reconnects"`
	Problems     int     `json:"problems"`
	// RateLimits are the limits of the server that have held the publishers back.
	RateLimits []string `json:"rate_limits,omitempty"`

	// Milliseconds since the message, or the connection, was due.
	ConnectedMS    *tally.Percentiles `json:"connected_ms,omitempty"`
	AcknowledgedMS *tally.Percentiles `json:"acknowledged_ms,omitempty"`
	DeliveredMS    *tally.Percentiles `json:"delivered_ms,omitempty"`
	// GeneratorMS is how late bench itself was. If it is not small, the machine is too slow for
	// this rate, and the other latencies contain it.
	GeneratorMS *tally.Percentiles `json:"generator_ms,omitempty"`
}

// result returns the result after run.
func (l *benchRun) result(scenario string) *result {
	r := &result{
		Scenario: scenario, Seconds: l.end.Sub(l.start).Seconds(), QoS: l.flags.qos, Publishers: len(l.publishers), Subscribers: len(l.subscribers),
		Connected: l.connected.Load(), Sent: l.sent.Load(), Acknowledged: l.acknowledged.Load(), Delivered: l.delivered.Load(), Doubled: l.duplicates.Load(),
		Reconnects: l.reconnects.Load(), Problems: l.errorCounter.count,
		ConnectedMS: l.connectLatency.Percentiles(), AcknowledgedMS: l.ackLatency.Percentiles(), DeliveredMS: l.deliveryLatency.Percentiles(),
		GeneratorMS: l.generatorLag.Percentiles(),
	}
	for _, p := range l.publishers {
		r.Unsent += int64(p.due - p.sent)
	}
	for _, s := range l.subscribers {
		r.Lost += int64(s.seen.Missing(&s.publisher.expected))
	}
	r.RateLimits = l.exceededRateLimits(r)
	return r
}

// print writes the result for people.
func (r *result) print(out io.Writer) error {
	if r.Publishers == 0 {
		fmt.Fprintf(out, "%d connected in %.1f s, %d problems\n\n", r.Connected, r.Seconds, r.Problems)
	} else {
		fmt.Fprintf(out, "%d publishers, %d subscribers, QoS %d, %.1f s\n", r.Publishers, r.Subscribers, r.QoS, r.Seconds)
		for _, count := range []struct {
			n    int64
			what string
		}{{r.Sent, "sent"}, {r.Acknowledged, "acknowledged"}, {r.Delivered, "delivered"}} {
			if count.n > 0 {
				fmt.Fprintf(out, "%d %s (%.0f/s), ", count.n, count.what, float64(count.n)/r.Seconds)
			}
		}
		fmt.Fprintf(out, "%d lost, %d doubled\n", r.Lost, r.Doubled)
		if r.Unsent > 0 {
			fmt.Fprintf(out, "%d were due and not sent, because the server is slower than this rate; the latencies exclude them\n", r.Unsent)
		}
		for _, limit := range r.RateLimits {
			fmt.Fprintf(out, "a rate limit has held the publishers back (%s)\n", limit)
		}
		if len(r.RateLimits) > 0 {
			fmt.Fprintln(out, "to measure the server, use a user with a higher limit, or raise it under limits")
		}
		if r.Reconnects > 0 {
			fmt.Fprintf(out, "connections were lost %d times\n", r.Reconnects)
		}
		fmt.Fprintln(out)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "ms since due\tp50\tp90\tp99\tp99.9\tmax\t\n")
	for _, row := range []struct {
		name string
		*tally.Percentiles
	}{{"connected", r.ConnectedMS}, {"acknowledged", r.AcknowledgedMS}, {"delivered", r.DeliveredMS}, {"bench itself", r.GeneratorMS}} {
		if p := row.Percentiles; p != nil {
			fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%.2f\t%.2f\t%.2f\t\n", row.name, p.P50, p.P90, p.P99, p.P999, p.Max)
		}
	}
	return w.Flush()
}

// showProgress writes a line each second, until the returned function is called.
func (l *benchRun) showProgress() (stop func()) {
	if l.progress == nil {
		return func() {}
	}
	const clearLine = "\r\x1b[K"
	done := make(chan struct{})
	var shown sync.WaitGroup
	shown.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				fmt.Fprint(l.progress, clearLine, l.progressLine())
			case <-done:
				fmt.Fprint(l.progress, clearLine)
				return
			}
		}
	})
	return func() {
		close(done)
		shown.Wait()
	}
}

func (l *benchRun) progressLine() string {
	seconds := time.Since(l.start).Round(time.Second)
	p := cmp.Or(l.connectLatency.Percentiles(), l.deliveryLatency.Percentiles(), l.ackLatency.Percentiles(), &tally.Percentiles{})
	if l.plan.publishers == 0 {
		return fmt.Sprintf("%v  %d connected, p50 %.2f ms, p99 %.2f ms", seconds, l.connected.Load(), p.P50, p.P99)
	}
	return fmt.Sprintf("%v  %d sent, %d acknowledged, %d delivered, %d doubled, connections lost %d times, p50 %.2f ms, p99 %.2f ms",
		seconds, l.sent.Load(), l.acknowledged.Load(), l.delivered.Load(), l.duplicates.Load(), l.reconnects.Load(), p.P50, p.P99)
}
