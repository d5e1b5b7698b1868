package nodecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const (
	devNodes = 3
	// maxBasePort leaves room for the HTTP ports of all nodes, which are counted from it.
	maxBasePort = 65535 - httpOffset - devNodes
	// These are the distances between the usual ports: 1883 for MQTT, 8083, 18083 and 7946.
	wsOffset     = 8083 - 1883
	httpOffset   = 18083 - 1883
	gossipOffset = 7946 - 1883
	// devPollInterval is how often dev asks a starting node whether it is ready.
	devPollInterval = 100 * time.Millisecond
)

// Dev runs three nodes as child processes.
func Dev() *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a cluster of three nodes on loopback, for a first look",
		Long: `Run a cluster of three nodes on loopback, for a first look.

Each node is a process of its own. Kill one (kill -9 PID) and watch the other
two go on; it is started again after a while. Ctrl-C stops all three.

With --demo, the sensors of "shoal demo" publish to the cluster, so that the
console has something to show. They log in as users of the cluster, with rules
for their groups. Your own clients need no login.

All nodes get the file of --config, for example with connectors or limits. Their
names, addresses and data directories come from dev.

In a container, add --http-host 0.0.0.0, so that a published port reaches the
console. It then needs a token, which dev generates and prints.`,
	}
	cmd.Flags().Uint16Var(&o.basePort, "base-port", 1883, "MQTT port of the first node; the others use the next two ports (0: any free ports)")
	cmd.Flags().IPVar(&o.httpHost, "http-host", net.IPv4(127, 0, 0, 1), "IP address at which the consoles listen; beyond loopback they need a token")
	cmd.Flags().StringVar(&o.dataDir, "data-dir", "", "directory for the nodes' data (default: a temporary directory, removed at the end)")
	cmd.Flags().StringVar(&o.shards, "shards", "6", "number of shards (raft groups) that the sessions are divided into")
	cmd.Flags().StringVar(&o.logLevel, "log-level", "warn", "lowest log level of the nodes: debug, info, warn or error")
	cmd.Flags().DurationVar(&o.restartAfter, "restart-after", 5*time.Second, "start a killed node again after this time")
	cmd.Flags().StringVarP(&o.config, "config", "c", "", "YAML file with further settings for all nodes (SHOAL_CONFIG)")
	cmd.Flags().BoolVar(&o.demo, "demo", false, "also run the simulated sensors of a small factory")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.basePort > maxBasePort {
			return cli.Usage(fmt.Errorf("--base-port %d: want at most %d, because the other ports are derived from it", o.basePort, maxBasePort))
		}
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find this program: %w", err)
		}
		o.program, o.config = self, cmp.Or(o.config, os.Getenv("SHOAL_CONFIG"))
		o.isGiven = map[string]bool{}
		cmd.Flags().Visit(func(f *pflag.Flag) { o.isGiven[f.Name] = true })
		return dev(cmd.Context(), o, cmd.OutOrStdout())
	}
	return cmd
}

type devOptions struct {
	program      string
	basePort     uint16
	httpHost     net.IP // nil for 127.0.0.1
	tokenFile    string // set if dev has generated the token
	dataDir      string
	config       string
	shards       string // "" leaves this, and logLevel, to config
	logLevel     string
	isGiven      map[string]bool // the flags on the command line
	restartAfter time.Duration
	demo         bool
	readingsView string
}

// dev runs the nodes until ctx ends or one of them ends by itself.
func dev(ctx context.Context, o devOptions, out io.Writer) error {
	if o.dataDir == "" {
		dir, err := os.MkdirTemp("", "shoal-dev-")
		if err != nil {
			return fmt.Errorf("create the data directory: %w", err)
		}
		defer os.RemoveAll(dir)
		o.dataDir = dir
	}
	nodes, err := planNodes(o)
	if err != nil {
		return err
	}
	c, err := o.readConfig(nodes[0])
	if err != nil {
		return cli.Usage(err)
	}
	if o.demo && c.HTTPReadingsView == "" {
		o.readingsView = demoView
	}
	if err := checkPortsFree(nodes); err != nil {
		return err
	}
	token, err := o.guardConsole(c)
	if err != nil {
		return fmt.Errorf("create the token of the console: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	output := &lineWriter{w: out}
	results := make(chan error, len(nodes))
	for _, n := range nodes {
		go func() {
			results <- n.keepRunning(ctx, o, output)
			cancel() // one node that has failed stops the others
		}()
	}
	output.printf("%s", introduction(nodes, o.tokenFile))
	if token != "" {
		output.printf("The console asks for this token: %s\n\n", token)
	}
	var demo sync.WaitGroup
	if o.demo {
		demo.Go(func() { runDemo(ctx, nodes, c, output) })
	}
	defer demo.Wait()
	var errs []error
	for range nodes {
		errs = append(errs, <-results)
	}
	return errors.Join(errs...)
}

// devNode is one node of the plan.
type devNode struct {
	name        string
	mqtt, http  string // addresses
	httpListen  string // where it listens for http
	ws          string // for the console's live view
	gossip, rpc string
	dir         string
	join        string
}

// planNodes gives every node its name, directory and addresses.
func planNodes(o devOptions) ([]*devNode, error) {
	ports, err := devPorts(int(o.basePort))
	if err != nil {
		return nil, err
	}
	var nodes []*devNode
	for i := range devNodes {
		name := string(rune('a' + i))
		n := &devNode{name: name, dir: filepath.Join(o.dataDir, name)}
		for k, addr := range []*string{&n.mqtt, &n.ws, &n.http, &n.gossip, &n.rpc} {
			*addr = "127.0.0.1:" + strconv.Itoa(ports[i][k])
		}
		if n.httpListen = n.http; o.httpHost != nil {
			n.httpListen = net.JoinHostPort(o.httpHost.String(), strconv.Itoa(ports[i][2]))
			if !o.httpHost.IsUnspecified() {
				n.http = n.httpListen
			}
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		var others []string
		for _, m := range nodes {
			if m != n {
				others = append(others, m.gossip)
			}
		}
		n.join = strings.Join(others, ",")
	}
	return nodes, nil
}

// checkPortsFree returns an error if another process has one of the ports. Otherwise that process could
// answer the readiness probe in place of a node that has failed.
func checkPortsFree(nodes []*devNode) error {
	for _, n := range nodes {
		for _, addr := range []string{n.mqtt, n.ws, n.http, n.gossip, n.rpc} {
			l, err := net.Listen("tcp", addr)
			if err != nil {
				return fmt.Errorf("node %s: %w; end that process, or choose other ports with --base-port", n.name, err)
			}
			l.Close()
		}
	}
	return nil
}

// devPorts returns the MQTT, WebSocket, HTTP, gossip and RPC port of every node.
func devPorts(base int) (ports [devNodes][5]int, err error) {
	for i := range ports {
		if base == 0 {
			for k := range ports[i] {
				if ports[i][k], err = listener.UnusedPort(); err != nil {
					return ports, err
				}
			}
			continue
		}
		ports[i] = [5]int{base + i, base + wsOffset + i, base + httpOffset + i, base + gossipOffset + 2*i, base + gossipOffset + 2*i + 1}
	}
	return ports, nil
}

func (n *devNode) args(o devOptions) []string {
	all := []string{
		"serve", "--node-id=" + n.name, "--data-dir=" + n.dir,
		"--mqtt-addr=" + n.mqtt, "--ws-addr=" + n.ws, "--http-addr=" + n.httpListen, "--gossip-addr=" + n.gossip, "--rpc-addr=" + n.rpc,
		"--join=" + n.join, "--bootstrap-expect=" + strconv.Itoa(devNodes),
		"--shards=" + o.shards, "--log-level=" + o.logLevel, "--config=" + o.config, "--http-token-file=" + o.tokenFile, "--log-format=text",
	}
	if o.readingsView != "" {
		all = append(all, "--http-readings-view="+o.readingsView)
	}
	return slices.DeleteFunc(all, func(arg string) bool { return strings.Index(arg, "=") == len(arg)-1 }) // those without a value
}

// keepRunning runs the node, and starts it again whenever somebody has killed it with a
// signal. It returns nil when ctx ends, and an error when the node ends by itself.
func (n *devNode) keepRunning(ctx context.Context, o devOptions, output *lineWriter) error {
	for {
		child, err := startChild(o.program, n.args(o), output.prefixed("node "+n.name+" | "))
		if err != nil {
			return fmt.Errorf("start node %s: %w", n.name, err)
		}
		watch, stop := context.WithCancel(ctx)
		var watching sync.WaitGroup
		watching.Go(func() { n.announceReady(watch, child.pid(), output) })
		killed, err := child.wait(ctx)
		stop()
		watching.Wait()
		if ctx.Err() != nil {
			return nil
		}
		if !killed {
			return fmt.Errorf("node %s exited unexpectedly: %w", n.name, err)
		}
		output.printf("node %s  pid %d  %v; starting it again in %v\n", n.name, child.pid(), err, o.restartAfter)
		select {
		case <-time.After(o.restartAfter):
		case <-ctx.Done():
			return nil
		}
	}
}

// announceReady waits until the node is ready, and prints its addresses.
func (n *devNode) announceReady(ctx context.Context, pid int, output *lineWriter) {
	if n.waitUntilReady(ctx) {
		output.printf("node %s  mqtt %s  http http://%s  pid %d\n", n.name, n.mqtt, n.http, pid)
	}
}

// waitUntilReady returns false if ctx ends first.
func (n *devNode) waitUntilReady(ctx context.Context) bool {
	tick := time.NewTicker(devPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
		if isReady(ctx, n.http) {
			return true
		}
	}
}

func isReady(ctx context.Context, addr string) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// introduction returns the first lines of output. They name the program as the user called it, because
// it may not be in PATH.
func introduction(nodes []*devNode, tokenFile string) string {
	api := nodes[0].http
	if tokenFile != "" {
		api += " --http-token-file " + value.ShellWord(tokenFile)
	}
	port := func(i int) string { return nodes[i].mqtt[strings.LastIndex(nodes[i].mqtt, ":")+1:] }
	return fmt.Sprintf(`starting %[1]d nodes; Ctrl-C stops them. When they are ready, try

    %[2]s sub -p %[3]s -q 1 -t 'hello/#' -v
    %[2]s pub -p %[4]s -q 1 -t hello/world -m 'from another node'
    %[2]s cluster status --http-addr %[5]s

`, len(nodes), os.Args[0], port(1), port(0), api)
}

// lineWriter lets several writers share one output. It writes whole lines only.
type lineWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lineWriter) printf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.w, format, args...) // fails only if the terminal is gone
}

// prefixed returns a writer that puts prefix before each line.
func (l *lineWriter) prefixed(prefix string) io.Writer { return &prefixedLines{out: l, prefix: prefix} }

type prefixedLines struct {
	out     *lineWriter
	prefix  string
	partial []byte // the beginning of a line that is not complete yet
}

// maxLineBytes limits the memory for an incomplete line. A longer line is printed in parts.
const maxLineBytes = 64 << 10

func (p *prefixedLines) Write(b []byte) (int, error) {
	p.partial = append(p.partial, b...)
	for {
		end := slices.Index(p.partial, '\n')
		if end < 0 && len(p.partial) < maxLineBytes {
			return len(b), nil
		}
		if end < 0 {
			end = len(p.partial) - 1
		}
		p.out.printf("%s%s\n", p.prefix, strings.TrimSuffix(string(p.partial[:end+1]), "\n"))
		p.partial = p.partial[end+1:]
	}
}
