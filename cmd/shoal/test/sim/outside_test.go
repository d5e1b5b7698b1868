package sim_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// failureGrace is the default of that key.
const failureGrace = 10 * time.Second

// site is a cluster as its users see it: through MQTT, the HTTP API and the commands. The scenarios of the files
// outside_* have only the clients that they connect themselves, so they can expect exact packets.
type site struct {
	*servertest.Cluster
	t *testing.T
}

// onSite runs f in virtual time, with a cluster that is at rest.
func onSite(t *testing.T, nodes int, flags string, f func(site)) {
	skiptest.Slow(t)
	worldtest.Run(t, func(t *testing.T) { f(newSite(t, nodes, flags)) })
}

func newSite(t *testing.T, nodes int, flags string) site {
	s := site{servertest.Start(t, nodes, strings.Fields(flags)...), t}
	s.AwaitLeaders()
	return s
}

func (s site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func scratchFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// connect connects a client of MQTT 5 that acknowledges what it receives.
func (s site) connect(node int, id string, options ...mqtttest.Option) *mqtttest.Client {
	s.t.Helper()
	c := s.Process(node).Dial(packet.V5)
	c.Connect(append(options, mqtttest.ID(id))...)
	c.AutoAck = true
	return c
}

func persistent(p *packet.Connect) {
	p.CleanStart, p.HasSessionExpiry, p.SessionExpiry = false, true, 3600
}
func clean(*packet.Connect) {}

// sessionKinds are taken in turn.
var sessionKinds = []mqtttest.Option{persistent, clean}

// arrivals returns the messages that a client gets until its node has been silent for some time.
func (s site) arrivals(c *mqtttest.Client, silence time.Duration) (list []*packet.Publish) {
	s.t.Helper()
	for {
		p, err := c.Receive(silence)
		if errors.Is(err, mqtttest.ErrTimeout) {
			return list
		}
		s.must(err)
		if m, is := p.(*packet.Publish); is {
			list = append(list, m)
		}
	}
}

// expectEnd reads until the node closes a connection, on which it must acknowledge nothing.
func (s site) expectEnd(c *mqtttest.Client) {
	s.t.Helper()
	for {
		p, err := c.Receive(failureGrace + 10*time.Second)
		if ack, is := p.(*packet.Ack); is && !ack.Code.Failed() || errors.Is(err, mqtttest.ErrTimeout) {
			s.t.Fatalf("got %s, want the end of the connection", mqtttest.Describe(p))
		}
		if err != nil {
			return
		}
	}
}

// publishMany publishes with QoS 1 and a window of 100. Any goroutine may call it.
func publishMany(c *mqtttest.Client, count int, message func(i int) packet.Publish) error {
	for sent, acked := 0, 0; acked < count; acked++ {
		for ; sent < min(count, acked+100); sent++ {
			m := message(sent)
			m.QoS, m.PacketID = packet.QoS1, c.NextID()
			c.Send(&m) // if it fails, so does Receive
		}
		p, err := c.Receive(mqtttest.Timeout)
		if ack, is := p.(*packet.Ack); !is || ack.Code.Failed() {
			return fmt.Errorf("message %d is answered with %s, %v", acked, mqtttest.Describe(p), err)
		}
	}
	return nil
}

// toOthers applies a fault to the links between a node and all others.
func (s site) toOthers(node int, faults ...func(own, other worldtest.Host) (mend func())) (mend func()) {
	var mends []func()
	for _, other := range slices.Delete(s.Machines(), node, node+1) {
		for _, fault := range faults {
			mends = append(mends, fault(s.Machine(node).Host, other.Host))
		}
	}
	return func() {
		for _, mend := range mends {
			mend()
		}
	}
}

func (s site) deafen(own, other worldtest.Host) (mend func()) { return s.Net.Cut(other, own) }

// startLoad starts persistent publishers and subscribers, which use any node. progress waits until more messages are
// acknowledged. finish checks that none is lost, doubled or out of order.
func (s site) startLoad() (progress, finish func()) {
	h, r := servertest.NewHistory(io.Discard), rand.New(rand.NewPCG(1, 1))
	ledger := servertest.NewLedger(h)
	connect := func(ctx context.Context, r *rand.Rand, _ servertest.Role, hello *packet.Connect) *servertest.Conn {
		m := s.Machine(r.IntN(len(s.Machines())))
		socket, err := s.Clients.Dial(ctx, m.Host.Addr(servertest.MQTTPort))
		if err != nil {
			return nil
		}
		if c := servertest.NewConn(h, socket, m.Name, servertest.Untimed{}); c.Connect(ctx, hello) {
			return c
		}
		socket.Close()
		return nil
	}
	l := servertest.NewLoad(ledger, servertest.LoadConfig{Connect: connect, Backoff: time.Second / 2, Stay: 10 * time.Second})
	s.t.Cleanup(l.Stop)
	for i := range 3 {
		l.Add(r, servertest.Role{Name: fmt.Sprint("sub", i), Version: packet.V5, QoS: 2, Filter: "load/#"})
		l.Add(r, servertest.Role{Name: fmt.Sprint("pub", i), Version: packet.V5, QoS: packet.QoS(1 + i%2), Topic: fmt.Sprint("load/", i)})
	}
	servertest.Eventually(s.t, "the load begins", l.AllSubscribed)
	progress = func() {
		s.t.Helper()
		before := ledger.Owed()
		s.await("messages are acknowledged", func() bool { return ledger.Owed() > before+10 })
	}
	return progress, func() {
		s.t.Helper()
		progress()
		if err := l.Drain(time.Minute); err != nil || h.HasFailed() {
			s.t.Fatalf("%v\n%s", err, h.Report())
		}
		l.Stop()
	}
}

func (s site) await(what string, is func() bool) {
	s.t.Helper()
	servertest.Eventually(s.t, what, func() error {
		if !is() {
			return errors.New("not yet")
		}
		return nil
	})
}

func (s site) awaitLog(text string) {
	s.t.Helper()
	s.await("a node logs "+text, func() bool {
		return slices.ContainsFunc(s.Processes(), func(p *servertest.Process) bool { return strings.Contains(p.Log.String(), text) })
	})
}

func (s site) expectAnswer(node int, path, pattern string) {
	s.t.Helper()
	if _, body := s.Process(node).Get(path); !regexp.MustCompile(pattern).MatchString(body) {
		s.t.Errorf("%s lacks %s:\n%.3000s", path, pattern, body)
	}
}

// operator runs commands of shoal against the first node.
type operator struct {
	site
	client *http.Client
}

func (s site) operator() operator { return operator{s, s.HTTPClient()} }

// try returns standard output. It checks the exit code, and that standard output or error has a text.
func (o operator) try(code int, want, input string, args ...string) (string, error) {
	defer func(c *http.Client) { http.DefaultClient = c }(http.DefaultClient)
	http.DefaultClient = o.client
	var out, errs strings.Builder
	root := cli.Root("", operate.Commands(), []*cobra.Command{nodecmd.User()})
	root.SetIn(strings.NewReader(input))
	root.SetOut(&out)
	root.SetErr(&errs)
	root.SetArgs(append(args, "--http-addr="+o.Process(0).HTTPAddr(), "--ca=", "--http-token-file="))
	ctx, cancel := context.WithTimeout(o.t.Context(), 2*time.Minute)
	defer cancel()
	got := 0
	if err := root.ExecuteContext(ctx); err != nil {
		got = cli.ExitCode(err)
		fmt.Fprintln(&errs, "shoal:", cli.Plain(err))
	}
	if all := out.String() + errs.String(); got != code || !strings.Contains(all, want) || strings.Contains(all, "\x1b") {
		return "", fmt.Errorf("shoal %q: exit code %d; want %d and %q\n%.3000s%s", args, got, code, want, &out, &errs)
	}
	return strings.TrimSuffix(out.String(), "\n"), nil
}

func (o operator) run(code int, want, input string, args ...string) string {
	o.t.Helper()
	out, err := o.try(code, want, input, args...)
	o.must(err)
	return out
}

// ok runs a command line without quotes that must succeed.
func (o operator) ok(line, want string) string {
	o.t.Helper()
	return o.run(0, want, "", strings.Fields(line)...)
}

// awaitOutput repeats a command line until it prints a text.
func (o operator) awaitOutput(line, want string) {
	o.t.Helper()
	servertest.Eventually(o.t, line, func() error {
		time.Sleep(time.Second)
		_, err := o.try(0, want, "", strings.Fields(line)...)
		return err
	})
}
