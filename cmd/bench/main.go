//go:build linux

// Command bench measures Shoal beside other brokers, and writes docs/benchmarks.md from what it
// has measured. "make bench" runs it.
//
// Package load has the clients. product.go has the brokers, scenario.go what is measured. A new
// row of the page is a new scenario, or a new row of one. growth.go compares clusters of several sizes,
// storm.go kills a node with many clients, and ordinary.go counts what slow and distant readers get.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"syscall"
	"time"
)

// The kernel ends brokers when the thread that has started them ends: that of main lives longest.
func init() { runtime.LockOSThread() }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := command(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func command(ctx context.Context, args []string) error {
	var o options
	flags := flag.NewFlagSet("bench", flag.ExitOnError)
	flags.StringVar(&o.shoal, "shoal", "bin/shoal", "the `program` to measure")
	only := flags.String("only", "", "measure only scenarios whose names match this `regexp`")
	brokers := flags.String("brokers", "", "measure only brokers whose names match this `regexp`")
	flags.IntVar(&o.rounds, "rounds", 3, "how often to measure each scenario")
	flags.DurationVar(&o.duration, "for", 2*time.Second, "how long to measure each time")
	flags.DurationVar(&o.within, "within", 25*time.Minute, "do fewer rounds, but at least one, to end in about this `time`")
	flags.BoolVar(&o.resume, "resume", false, "continue the last benchmark, and leave out what it has measured")
	docs := flags.String("docs", "docs", "the `folder` in which to write benchmarks.md")
	list := flags.Bool("list", false, "only print the names of the scenarios")
	render := flags.Bool("render", false, "only write the page again, from the results that are there")
	commands := flags.String("commands", "", "with -render, take the table of commands from this `file`, the output of make bench MEASURE=Commands")
	growth := flags.Bool("growth", false, "only print what the same load costs Shoal on 3 and on 9 nodes; -only then matches the titles of loads")
	storms := flags.Bool("storm", false, "only print what happens when a node with 10,000 of 50,000 clients dies; -only then matches durable or clean")
	ordinary := flags.Bool("ordinary", false, "only print what arrives of the ordinary loads of one node; -only then matches their words")
	_ = flags.Parse(args) // it exits
	if *list {
		for _, s := range scenarios {
			fmt.Printf("%-20s %s, %s\n", s.name, count(s.nodes, "node"), s.title)
		}
		return nil
	}
	var err error
	if o.only, err = regexp.Compile(*only); err != nil {
		return err
	}
	if o.products, err = regexp.Compile("(?i)" + *brokers); err != nil {
		return err
	}
	if o.rounds < 1 {
		return fmt.Errorf("-rounds is %d, and must be 1 or more", o.rounds)
	}
	if *growth {
		return measureGrowth(ctx, o, os.Stdout)
	}
	if *ordinary {
		return measureOrdinary(ctx, o, os.Stdout)
	}
	if *storms {
		return measureStorms(ctx, o, os.Stdout)
	}
	file := filepath.Join(*docs, resultsFile)
	r, err := readResults(file)
	if err != nil {
		return err
	}
	if *render {
		if err := r.readCommands(*commands); err != nil {
			return err
		}
		return writePage(r, *docs)
	}
	return measureAll(ctx, o, r, *docs)
}

func measureAll(ctx context.Context, o options, r *results, docs string) error {
	raiseFileLimit()
	dir, err := os.MkdirTemp("", "shoal-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	m, err := thisMachine(dir)
	if err != nil {
		return err
	}
	b := &bench{options: o, dir: dir, machine: m, results: r, out: os.Stdout}
	err = b.run(ctx, func() error { return writePage(r, docs) })
	if err == nil {
		fmt.Printf("\n%s has the results.\n", filepath.Join(docs, pageFile))
	}
	return err
}

// prepareShoal prepares a measurement of Shoal alone. The caller removes dir.
func prepareShoal(ctx context.Context, o options) (program, dir string, err error) {
	raiseFileLimit()
	if program, err = given(o.shoal)(ctx); err != nil {
		return "", "", err
	}
	dir, err = os.MkdirTemp("", "shoal-bench-")
	return program, dir, err
}

// raiseFileLimit allows this process, and the brokers that it starts, as many connections as
// possible.
func raiseFileLimit() {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) == nil {
		l.Cur = l.Max
		_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &l) // then there may be fewer clients, and that run fails
	}
}
