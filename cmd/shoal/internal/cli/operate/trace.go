package operate

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func traceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trace",
		Short: "Show live what happens to a client or to the messages of a topic",
		Long: `Show live what happens to a client or to the messages of a topic, on all nodes:
who connects, is refused or disconnected; who subscribes and publishes; where each
message goes, and whether it is delivered, acknowledged or dropped, and why.

With several of --client, --topic and --address, only events that match all of them
are shown. The trace ends by itself after --for or --count; Ctrl-C ends it earlier.`,
		Example: `  shoal trace --client plc-7
  shoal trace --topic 'line/4/#' --for 5m
  shoal trace --address 10.1.2.0/24 -o json`,
		Args: cobra.NoArgs,
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "table")
	q := url.Values{}
	var client, topic, address string
	var limit time.Duration
	var count int
	cmd.Flags().StringVar(&client, "client", "", "trace the client with this Client Identifier, and the messages that it publishes")
	cmd.Flags().StringVar(&topic, "topic", "", "trace messages and subscriptions that match this Topic Filter")
	cmd.Flags().StringVar(&address, "address", "", "trace connections from this IP address or network")
	cmd.Flags().DurationVar(&limit, "for", time.Minute, fmt.Sprintf("how long to trace, at most %s", event.MaxWatch))
	cmd.Flags().IntVar(&count, "count", 0, "end after this many events (default: no limit)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		setParam(q, "client", client)
		setParam(q, "topic", topic)
		setParam(q, "address", address)
		if len(q) == 0 {
			return cli.Usage(errors.New("nothing to trace: want --client, --topic or --address"))
		}
		if count < 0 {
			return cli.Usage(fmt.Errorf("--count %d: want 1 or more", count))
		}
		q.Set("for", limit.String())
		t := &tracer{out: cmd.OutOrStdout(), maxEvents: count, json: output.JSON(), nodes: map[string]bool{}, silent: map[string]string{}}
		begun := time.Now()
		err := followTrace(cmd.Context(), a, q, t.show)
		summary := cmd.OutOrStdout()
		if t.json {
			summary = cmd.ErrOrStderr()
		}
		if len(t.nodes)+len(t.silent) > 0 { // the trace has started
			t.summarize(summary, time.Since(begun))
		}
		return err
	}
	return cmd
}

// followTrace calls show for each line of a trace until show returns false, the trace ends, or parent is done.
func followTrace(parent context.Context, a *apiClient, q url.Values, show func(line []byte) (more bool, err error)) error {
	const what = "trace"
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	resp, err := a.send(ctx, what, http.MethodGet, "/api/v1/trace?"+q.Encode(), nil)
	if err != nil {
		if parent.Err() != nil { // Ctrl-C
			return nil
		}
		return err
	}
	defer resp.Body.Close()
	for in := bufio.NewReader(resp.Body); ; {
		line, err := in.ReadBytes('\n')
		switch {
		case errors.Is(err, io.EOF), parent.Err() != nil:
			return nil
		case err != nil:
			return unreachableError{fmt.Errorf("%s: the answer of %s was cut short: %w", what, resp.Request.URL.Host, err)}
		}
		if more, err := show(line); !more || err != nil {
			return err
		}
	}
}

// tracer prints events, one on each line, and counts them.
type tracer struct {
	out       io.Writer
	json      bool
	maxEvents int // 0 for no limit
	events    int
	missed    uint64
	nodes     map[string]bool   // the nodes that are watched
	silent    map[string]string // nodes that are not watched, with the reason
	widths    [4]int            // column widths; they only grow
}

// show prints a line of the API. It returns false after the last one that the user wants.
func (t *tracer) show(line []byte) (more bool, err error) {
	var e event.Event
	if err := json.Unmarshal(line, &e); err != nil {
		return false, fmt.Errorf("trace: read event %q: %w", line, err)
	}
	switch e.Kind {
	case event.Watching:
		t.nodes[e.Node] = true
	case event.Missed:
		t.missed += e.Count
	case event.Silent:
		t.silent[e.Node] = e.Reason
	default:
		t.events++
	}
	if t.json {
		_, err = cli.JSONWriter(t.out).Write(bytes.TrimLeft(line, " ")) // spaces keep a silent trace open
	} else {
		_, err = fmt.Fprintln(t.out, t.row(&e))
	}
	return t.maxEvents == 0 || t.events < t.maxEvents, err
}

// row returns an event as a line of a table: time, node, what happened, to whom, and details.
func (t *tracer) row(e *event.Event) string {
	var b strings.Builder
	b.WriteString(e.Time.Local().Format("15:04:05.000"))
	for i, cell := range []string{e.Node, string(e.Kind), quoteName(orDash(e.Client)), quoteName(orDash(e.Topic))} {
		t.widths[i] = max(t.widths[i], utf8.RuneCountInString(cell), []int{4, 10, 8, 8}[i])
		b.WriteString("  " + cell + strings.Repeat(" ", t.widths[i]-utf8.RuneCountInString(cell)))
	}
	b.WriteString("  " + strings.Join(detailsOf(e), ", "))
	return strings.TrimRight(b.String(), " ")
}

func detailsOf(e *event.Event) (list []string) {
	add := func(format, value string) {
		if value != "" {
			list = append(list, fmt.Sprintf(format, value))
		}
	}
	if e.Topic != "" && e.Kind != event.Unsubscribe {
		add("QoS %s", strconv.Itoa(int(e.QoS)))
	}
	if e.Retain {
		add("%s", "retain")
	}
	if e.PacketID != 0 {
		add("id %s", strconv.Itoa(int(e.PacketID)))
	}
	if e.Publisher != e.Client {
		add("from %s", quoteName(e.Publisher))
	}
	add("user %s", quoteName(e.User))
	if e.Address.IsValid() {
		add("%s", e.Address.String())
	}
	add("%s", e.Shard)
	add("to node %s", e.Target)
	if e.Count > 1 {
		add("%s times", strconv.FormatUint(e.Count, 10))
	}
	add("%s", e.Reason)
	return list
}

// summarize says at the end what was seen, and what was not.
func (t *tracer) summarize(w io.Writer, took time.Duration) {
	events := "events"
	if t.events == 1 {
		events = "event"
	}
	fmt.Fprintf(w, "\n%d %s in %s, on %s\n", t.events, events, took.Round(time.Second), orDash(strings.Join(slices.Sorted(maps.Keys(t.nodes)), ", ")))
	if t.missed > 0 {
		fmt.Fprintf(w, "%d events could not be shown, because there were too many at once: select fewer\n", t.missed)
	}
	for _, node := range slices.Sorted(maps.Keys(t.silent)) {
		fmt.Fprintf(w, "not shown: what happened on %s: %s\n", node, t.silent[node])
	}
}
