package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

func topCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "top", Short: "Show live what the nodes and the busiest clients do", Args: cobra.NoArgs,
		Long: `Show live what the nodes and the busiest clients do.

Press q or Ctrl-C to end. If the output is not a terminal, the command prints one page and
ends.

IN and OUT are the messages that clients send and get in a second, B IN and B OUT the
bytes. LOST counts the messages lost in the last hour, at the node and in the shards that it
leads: "shoal cluster drops" says why. A CPU of 200% is two cores.
A connection that HOLDS much memory belongs to a client that reads or acknowledges slowly.
If publishers have had to wait for a subscriber in the last minute, the page names it.
HELD BACK are the clients that a limit slows now, with how long they have waited in the last minute.`,
	}
	t := top{api: apiFlags(cmd)}
	cmd.Flags().DurationVar(&t.interval, "interval", 2*time.Second, "time between two updates")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if t.interval < minTopInterval {
			return cli.Usage(fmt.Errorf("--interval %v: want at least %v", t.interval, minTopInterval))
		}
		return t.run(cmd.Context(), cli.NewScreen(cmd.OutOrStdout()), cmd.InOrStdin())
	}
	return cmd
}

const (
	minTopInterval = 100 * time.Millisecond
	// topRows is how many clients and sessions are shown.
	topRows = 5
	// maxSessionPages limits the pages of sessions that are read for each page of the screen.
	maxSessionPages = 4
	// maxWaitAge is how long the page names a subscriber after publishers have waited for it.
	maxWaitAge = time.Minute
)

// top shows one page after the other. It is owned by one goroutine.
type top struct {
	api               *apiClient
	interval          time.Duration
	health            string // the worst problems
	queues            queueScan
	queuesUnknown     bool // the queues are unknown, because a shard has no leader
	previous, current sample
}

// sample has the cluster's answers at one time.
type sample struct {
	at       time.Time
	overview *report.Overview
	loads    []types.Load
	drops    *report.Page[types.Drop] // nil if they are unknown
	delays   []health.Delay
}

// lostText returns how many messages a node has lost in the last hour, or all nodes for "".
func (s *sample) lostText(node string) string {
	if s.drops == nil {
		return "?"
	}
	lost := 0.0
	for _, d := range s.drops.Items {
		if losses.IsLoss(d.Reason) && (node == "" || d.Node == node) {
			lost += float64(d.LastHour)
		}
	}
	return numberText(lost)
}

// run ends with ctx, or when the user presses q. Without a terminal it shows one page.
func (t *top) run(ctx context.Context, screen *cli.Screen, in io.Reader) error {
	if err := t.poll(ctx); err != nil {
		return err
	}
	if screen.IsTerminal() {
		var restore func()
		ctx, restore = fullScreen(ctx, in)
		defer restore()
		if err := screen.Draw(t.render("")); err != nil {
			return err
		}
	}
	tick := time.NewTicker(t.interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		errText := ""
		if err := t.poll(ctx); ctx.Err() != nil {
			return nil
		} else if err != nil && !screen.IsTerminal() {
			return err
		} else if err != nil { // the node that is asked may be starting again
			errText = cli.Plain(err)
		}
		if err := screen.Draw(t.render(errText)); err != nil || !screen.IsTerminal() {
			return err
		}
	}
}

// fullScreen switches the terminal to a screen of its own, and reads keys. The context that it
// returns ends when the user presses q or Ctrl-C. restore gives the user the former screen back.
func fullScreen(parent context.Context, in io.Reader) (ctx context.Context, restore func()) {
	ctx, cancel := context.WithCancel(parent)
	back := func() {}
	if keys, ok := in.(*os.File); ok {
		if state, err := term.MakeRaw(int(keys.Fd())); err == nil {
			back = func() { _ = term.Restore(int(keys.Fd()), state) }
			go func() { // ends with the process
				for key := make([]byte, 1); ; {
					if _, err := keys.Read(key); err != nil || strings.ContainsRune("qQ\x03", rune(key[0])) {
						cancel()
						return
					}
				}
			}()
		}
	}
	fmt.Fprint(os.Stdout, "\x1b[?1049h\x1b[?25l") // another screen, no cursor
	return ctx, func() {
		cancel()
		fmt.Fprint(os.Stdout, "\x1b[?25h\x1b[?1049l")
		back()
	}
}

// poll takes a new sample of the cluster.
func (t *top) poll(ctx context.Context) error {
	all, err := t.api.overview(ctx)
	if err != nil {
		return err
	}
	at := time.Now()
	var loads report.Page[types.Load]
	if err := t.api.call(ctx, "ask for the load", http.MethodGet, "/api/v1/load", nil, &loads); err != nil {
		return err
	}
	leaderless := func(s report.Shard) bool { return s.Leader == "" }
	if t.queuesUnknown = slices.ContainsFunc(all.Shards, leaderless); !t.queuesUnknown { // otherwise nobody can list all sessions
		if err := t.queues.advance(ctx, t.api); err != nil {
			return err
		}
	}
	t.health = t.api.healthLines(ctx)
	drops := new(report.Page[types.Drop])
	if t.api.call(ctx, "count lost messages", http.MethodGet, "/api/v1/drops", nil, drops) != nil {
		drops = nil
	}
	t.previous, t.current = t.current, sample{at, all, loads.Items, drops, t.api.delays(ctx, "")}
	return nil
}

// render returns the page for the current sample. errText says why there is no newer sample.
func (t *top) render(errText string) string {
	var b strings.Builder
	up, queued, leaderless := 0, 0, 0
	for _, m := range t.current.overview.Members {
		if m.State == "up" && m.Ready {
			up++
		}
	}
	for _, s := range t.current.overview.Shards {
		queued += s.Queued
		if s.Leader == "" {
			leaderless++
		}
	}
	fmt.Fprintf(&b, "%s   %d of %d nodes ready   %s queued", t.current.at.Format(time.TimeOnly), up, len(t.current.overview.Members), countText(queued, "message"))
	if lost := t.current.lostText(""); lost != "0" && leaderless == 0 {
		fmt.Fprintf(&b, "   %s lost in the last hour", lost)
	}
	if leaderless > 0 {
		fmt.Fprintf(&b, "   %s without a leader", countText(leaderless, "shard"))
	}
	fmt.Fprintf(&b, "\n%s\n%s\n", t.health, errText)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	t.writeNodes(w)
	t.writeWaits(w)
	writeHeldBack(w, t.current.delays)
	fmt.Fprintln(w, "\nLONGEST QUEUE\tQUEUED\tSIZE\tDROPPED\tCONNECTED TO")
	longest := t.queues.longest()
	if t.queuesUnknown {
		fmt.Fprintln(w, "unknown while a shard has no leader")
		longest = nil
	}
	for _, s := range longest {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", truncateName(quoteName(s.Client)), numberText(float64(s.Queued)), sizeText(float64(s.QueuedBytes)), numberText(float64(s.Dropped)), orDash(s.Node))
	}
	fmt.Fprintln(w, "\nHEAVIEST CONNECTION\tHOLDS\tNODE")
	for _, h := range t.heaviest() {
		fmt.Fprintf(w, "%s\t%s\t%s\n", truncateName(quoteName(h.Client)), sizeText(float64(h.Bytes)), h.node)
	}
	w.Flush() // cannot fail
	return b.String()
}

func (t *top) writeNodes(w io.Writer) {
	fmt.Fprintln(w, "NODE\tSTATE\tCPU\tMEMORY\tCLIENTS\tIN\tOUT\tB IN\tB OUT\tLOST")
	sum := make(map[string]float64)
	for i := range t.current.overview.Members {
		m := &t.current.overview.Members[i]
		rates := t.rates(m)
		for name, v := range rates {
			sum[name] += v
		}
		sum[sys.Connected] += m.Figures[sys.Connected]
		cpu, memory := t.usageTexts(m.Node)
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", truncateName(m.Node), stateText(m), cpu, memory, trafficColumns(m.Figures[sys.Connected], rates, t.current.lostText(m.Node)))
	}
	if len(t.current.overview.Members) > 1 {
		fmt.Fprintf(w, "all\t\t\t\t%s\n", trafficColumns(sum[sys.Connected], sum, t.current.lostText("")))
	}
}

// writeWaits names the subscribers for which publishers have waited lately, each once.
func (t *top) writeWaits(w io.Writer) {
	var waits []types.Wait
	for _, l := range t.current.loads {
		waits = append(waits, l.Waits...)
	}
	slices.SortStableFunc(waits, func(a, b types.Wait) int { return cmp.Compare(a.AgoSeconds, b.AgoSeconds) })
	shown := map[string]bool{}
	for _, x := range waits {
		if shown[x.Subscriber] || len(shown) == topRows || x.AgoSeconds > maxWaitAge.Seconds() {
			continue
		}
		if len(shown) == 0 {
			fmt.Fprintln(w, "\nPUBLISHERS WAIT FOR\tDURATION\tLAST\tBECAUSE")
		}
		why := "the cluster is at its limit"
		if shown[x.Subscriber] = true; x.Blocked {
			why = "its queue is full"
		}
		fmt.Fprintf(w, "%s\t%.0fs\t%.0fs ago\t%s\n", truncateName(quoteName(x.Subscriber)), x.Seconds, x.AgoSeconds, why)
	}
}

// trafficColumns returns the last columns of a node.
func trafficColumns(clients float64, rates map[string]float64, lost string) string {
	return strings.Join([]string{
		numberText(clients), numberText(rates[sys.MessagesReceived]), numberText(rates[sys.MessagesSent]),
		sizeText(rates[sys.BytesReceived]), sizeText(rates[sys.BytesSent]), lost,
	}, "\t")
}

func stateText(m *report.Member) string {
	switch {
	case m.State != "up":
		return strings.ToUpper(m.State)
	case m.Wish != "":
		return m.Wish
	case !m.Ready:
		return "NOT READY"
	}
	return "ready"
}

// rates returns how fast the figures of a node grow, each second. A node that has started again
// counts from zero.
func (t *top) rates(m *report.Member) map[string]float64 {
	rates := make(map[string]float64)
	if t.previous.overview == nil {
		return rates
	}
	if before := t.previous.overview.Member(m.Node); before != nil && before.Figures != nil {
		for name, v := range m.Figures {
			rates[name] = max(v-before.Figures[name], 0) / t.current.at.Sub(t.previous.at).Seconds()
		}
	}
	return rates
}

// usageTexts returns the use of processors and memory by a node.
func (t *top) usageTexts(node string) (cpu, memory string) {
	is := func(l types.Load) bool { return l.Node == node }
	i := slices.IndexFunc(t.current.loads, is)
	if i < 0 {
		return "-", "-"
	}
	now := t.current.loads[i]
	memory = sizeText(float64(now.MemoryBytes))
	if now.MemoryLimit > 0 {
		memory += fmt.Sprintf(" %.0f%%", 100*float64(now.MemoryBytes)/float64(now.MemoryLimit))
	}
	if i := slices.IndexFunc(t.previous.loads, is); i >= 0 {
		used := max(now.CPUSeconds-t.previous.loads[i].CPUSeconds, 0)
		return fmt.Sprintf("%.0f%%", 100*used/t.current.at.Sub(t.previous.at).Seconds()), memory
	}
	return "-", memory
}

// heavyClient is a client that holds much memory, with its node.
type heavyClient struct {
	types.Heavy
	node string
}

// heaviest returns the clients whose connections hold most memory.
func (t *top) heaviest() (list []heavyClient) {
	for _, l := range t.current.loads {
		for _, h := range l.Clients {
			list = append(list, heavyClient{h, l.Node})
		}
	}
	slices.SortStableFunc(list, func(a, b heavyClient) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return list[:min(len(list), topRows)]
}

// queueScan finds the longest queues of sessions. The work of each poll is limited, so a round through
// all sessions of a large cluster takes several polls.
type queueScan struct {
	cursor       string
	round        []report.Session // the longest of this round so far
	last         []report.Session // the longest of the round before
	hasFullRound bool             // a round is complete
}

func (q *queueScan) advance(ctx context.Context, a *apiClient) error {
	for range maxSessionPages {
		least := uint64(0)
		if len(q.round) == topRows {
			least = q.round[topRows-1].Queued
		}
		v := url.Values{"backlog_gt": {strconv.FormatUint(least, 10)}, "limit": {strconv.Itoa(types.MaxLimit)}}
		setParam(v, "cursor", q.cursor)
		var page report.Page[report.Session]
		if err := a.call(ctx, "list sessions", http.MethodGet, "/api/v1/sessions?"+v.Encode(), nil, &page); err != nil {
			q.cursor, q.round = "", nil
			return err
		}
		q.round = append(q.round, page.Items...)
		slices.SortStableFunc(q.round, func(a, b report.Session) int { return cmp.Compare(b.Queued, a.Queued) })
		q.round = q.round[:min(len(q.round), topRows)]
		if q.cursor = page.Next; q.cursor == "" {
			q.last, q.round, q.hasFullRound = q.round, nil, true
			return nil
		}
	}
	return nil
}

// longest returns the longest queues that are known.
func (q *queueScan) longest() []report.Session {
	if q.hasFullRound {
		return q.last
	}
	return q.round
}

// truncateName shortens a name so that the other columns have room.
func truncateName(s string) string {
	const most = 24
	if r := []rune(s); len(r) > most {
		return string(r[:most-1]) + "…"
	}
	return s
}

// countText returns a number with its noun: "1 message", "2 messages".
func countText(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return numberText(float64(n)) + " " + noun
}

// numberText returns a number with two or three digits and a unit.
func numberText(n float64) string { return scaledText(n, 1000, "", "k", "M", "G") }

// sizeText is like numberText, for a number of bytes.
func sizeText(n float64) string { return scaledText(n, 1024, "B", "K", "M", "G", "T") }

func scaledText(n, unit float64, names ...string) string {
	i := 0
	for n >= 0.9995*unit && i < len(names)-1 {
		n /= unit
		i++
	}
	if i > 0 && n < 9.95 {
		return fmt.Sprintf("%.1f%s", n, names[i])
	}
	return fmt.Sprintf("%.0f%s", n, names[i])
}
