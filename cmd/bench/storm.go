//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"text/tabwriter"
	"time"

	"github.com/shoalmq/shoal/cmd/bench/load"
)

const (
	stormNodes, stormClients = 5, 50_000
	// stormKillDelay is the time before the kill. The checkpoints with the new sessions are written 10 s after these were made.
	stormKillDelay = 12 * time.Second
)

// measureStorms prints what happens when a node dies and its clients connect to the others. Each round has a new cluster.
func measureStorms(ctx context.Context, o options, out io.Writer) error {
	program, dir, err := prepareShoal(ctx, o)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for _, title := range []string{"durable sessions", "clean sessions"} {
		if !o.only.MatchString(title) {
			continue
		}
		var runs []load.Figures
		for range o.rounds {
			f, err := storm(ctx, program, dir, title == "durable sessions")
			if err = errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("%s: %w", title, err)
			}
			runs = append(runs, f)
		}
		printStorms(out, title, runs)
	}
	return nil
}

func storm(ctx context.Context, program, dir string, durable bool) (load.Figures, error) {
	b, err := start(ctx, layout{clusters: 1}.product(), program, dir, stormNodes)
	if err != nil {
		return nil, err
	}
	f, err := load.Storm{
		Clients: stormClients, Durable: durable, Within: time.Second,
		Others: load.Flow{Publishers: 20, Subscribers: 20, QoS: 1, Payload: 64, Durable: true, Rate: 200, For: stormKillDelay},
		Kill:   func() { _ = b.nodes[0].process.Process.Kill() }, // if it lives on, its clients take over their sessions
	}.Run(b.target())
	return f, errors.Join(err, b.stop())
}

// printStorms prints the median of each figure, and its range.
func printStorms(out io.Writer, title string, runs []load.Figures) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%d clients with %s on %d nodes, of which one is killed\n", stormClients, title, stormNodes)
	for _, row := range [][2]string{
		{load.Seconds, "seconds until all are back"}, {load.CPU, "CPU-µs for each that comes back"}, {load.Refused, "CONNECTs that were refused"},
		{load.P50, "ms for a durable message of others, median"}, {load.P99, "99th percentile"}, {load.Longest, "longest"},
	} {
		var values []float64
		for _, f := range runs {
			values = append(values, f[row[0]])
		}
		s := spreadOf(values)
		fmt.Fprint(w, "  ", row[1], "\t", number(s.median, 3), "\t", s.limits(), "\n")
	}
	w.Flush()
}
