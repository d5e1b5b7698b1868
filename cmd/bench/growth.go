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

// layout is a way to divide nodes and the six shards among clusters.
type layout struct {
	title           string
	clusters, nodes int // nodes of each
}

// layouts are compared with the first. The last one is the control: it has nine nodes too, but no
// cluster is larger than the first. What it costs more comes from dividing a load among more processes
// on the same processors, and not from the size of a cluster.
var layouts = []layout{{"3 nodes", 1, 3}, {"9 nodes", 1, 9}, {"3 clusters of 3 nodes", 3, 3}}

const allShards = 6

// growing are the loads that each layout gets.
var growing = []scenario{
	{title: "QoS 0", load: flow(load.Flow{})},
	{title: "QoS 1, persistent sessions", load: flow(load.Flow{QoS: 1, Durable: true})},
	{title: "connect with three subscriptions", load: func(time.Duration) runner { return load.Fleet{Clients: 3000, AtOnce: 200, Filters: 3} }},
}

// measureGrowth prints what the same load costs Shoal in each layout. All run at the same time, and get
// each load in turn.
func measureGrowth(ctx context.Context, o options, out io.Writer) (err error) {
	program, dir, err := prepareShoal(ctx, o)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	targets := make([]load.Target, len(layouts))
	for i, l := range layouts {
		for range l.clusters {
			b, failed := start(ctx, l.product(), program, dir, l.nodes)
			if failed != nil {
				return failed
			}
			defer func() { err = errors.Join(err, b.stop()) }()
			t := b.target()
			targets[i] = load.Target{Addrs: append(targets[i].Addrs, t.Addrs...), PIDs: append(targets[i].PIDs, t.PIDs...), Clusters: l.clusters}
		}
	}
	for _, s := range growing {
		if !o.only.MatchString(s.title) {
			continue
		}
		runs := make([][]load.Figures, len(layouts))
		for range o.rounds {
			for i, t := range targets {
				f, err := s.load(o.duration).Run(t)
				if err = errors.Join(err, ctx.Err()); err != nil {
					return fmt.Errorf("%s, %s: %w", s.title, layouts[i].title, err)
				}
				runs[i] = append(runs[i], f)
			}
		}
		printGrowth(out, s.title, runs)
	}
	return nil
}

func (l layout) product() *product {
	return &product{name: shoal, command: func(n *node) ([]string, string) {
		args, config := shoalCommand(n)
		return append(args, fmt.Sprint("--shards=", allShards/l.clusters)), config
	}}
}

// printGrowth prints the medians of the runs of each layout. A ratio is between runs of the same round, which
// have met the same noise.
func printGrowth(out io.Writer, title string, runs [][]load.Figures) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s\tCPU-µs\t\tagainst the first\t\tagainst the last\t\ta second\n", title)
	for i, l := range layouts {
		var costs, toFirst, toLast, rates []float64
		for round, f := range runs[i] {
			costs, rates = append(costs, f[load.CPU]), append(rates, f[load.Rate])
			toFirst = append(toFirst, f[load.CPU]/runs[0][round][load.CPU])
			toLast = append(toLast, f[load.CPU]/runs[len(runs)-1][round][load.CPU])
		}
		fmt.Fprint(w, "  ", l.title)
		for _, s := range []spread{spreadOf(costs), spreadOf(toFirst), spreadOf(toLast)} {
			fmt.Fprint(w, "\t", number(s.median, 3), "\t", s.limits())
		}
		fmt.Fprint(w, "\t", number(spreadOf(rates).median, 3), "\n")
	}
	w.Flush()
}
