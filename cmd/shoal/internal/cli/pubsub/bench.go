package pubsub

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// benchFlags are the flags of all kinds of bench.
type benchFlags struct {
	serverFlags
	clients  int
	rate     float64
	size     int
	duration time.Duration
	window   int
	topic    string
}

// benchTopic is the default of --topic.
const benchTopic = "bench"

// A scenario is one kind of bench.
type scenario struct {
	name, short, clientsUsage string
	defaultClients            int     // default number of clients
	rate                      float64 // per second, by default
	unit                      string  // unit of the rate
	qos                       uint8   // default QoS
	duration                  time.Duration
	plan                      func(clients int) plan
}

// A plan says how many clients publish and how many subscribe. The subscribers are shared among the
// publishers, each of which has its own topic. Without publishers, the clients only connect.
type plan struct {
	publishers, subscribers int
	durable                 bool // the sessions of subscribers outlive their connections
}

var scenarios = []scenario{
	{
		name: "connect", short: "Open connections", clientsUsage: "connections to open", defaultClients: 1000, rate: 500, unit: "connections",
		plan: func(clients int) plan { return plan{subscribers: clients} },
	},
	{
		name: "pub", short: "Publishers without subscribers: measure acknowledgements", clientsUsage: "publishers", defaultClients: 10, rate: 1000, unit: "messages",
		qos: 1, duration: 10 * time.Second,
		plan: func(clients int) plan { return plan{publishers: clients} },
	},
	{
		name: "sub", short: "As many subscribers as publishers, each with its own topic", clientsUsage: "publishers, and subscribers", defaultClients: 10, rate: 1000,
		unit: "messages", duration: 10 * time.Second,
		plan: func(clients int) plan { return plan{publishers: clients, subscribers: clients} },
	},
	{
		name: "fanout", short: "One publisher, and all subscribers get every message", clientsUsage: "subscribers", defaultClients: 100, rate: 10, unit: "messages",
		duration: 10 * time.Second,
		plan:     func(clients int) plan { return plan{publishers: 1, subscribers: clients} },
	},
	{
		name: "durable", short: "Like sub with persistent sessions: it fails if an acknowledged message is lost", clientsUsage: "publishers, and subscribers",
		defaultClients: 10, rate: 1000, unit: "messages", qos: 1, duration: 10 * time.Second,
		plan: func(clients int) plan { return plan{publishers: clients, subscribers: clients, durable: true} },
	},
}

func benchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "bench", Short: "Measure a broker under load",
		Long: `Measure a broker under load.

Messages are due at a fixed rate, whether the broker keeps up or not. Latency is the
time from when a message was due until it arrived or was acknowledged, so a broker
that stops for a second shows it. The row "bench itself" is how late bench was; if that
is not short, this machine is too slow for the rate, and the other rows contain it.
Clients are spread over the hosts of -h, and connect to the next one when a node dies.
With MQTT 5, the result names a rate limit of Shoal if the run asked for clearly more
than it allows, and fell behind. A slight excess may show only in the latencies.`,
	}
	for _, s := range scenarios {
		cmd.AddCommand(s.command())
	}
	return cmd
}

func (s scenario) command() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{Use: s.name, Short: s.short}
	f.serverFlags.add(cmd)
	fs := cmd.Flags()
	f.qos = s.qos
	fs.Lookup("qos").DefValue = fmt.Sprint(s.qos)
	fs.Lookup("quiet").Usage = "do not show the progress"
	fs.IntVarP(&f.clients, "clients", "n", s.defaultClients, "number of "+s.clientsUsage)
	fs.Float64VarP(&f.rate, "rate", "r", s.rate, s.unit+" a second, all clients together")
	if s.name == "connect" {
		fs.Lookup("qos").Hidden = true
		fs.DurationVar(&f.duration, "hold", 0, "how long to keep the connections")
	} else {
		fs.DurationVar(&f.duration, "time", s.duration, "how long to publish")
		fs.IntVar(&f.size, "size", 64, "bytes of each message, at least 16")
		cli.ReadWith(fs, cli.Bytes, "size")
		fs.StringVarP(&f.topic, "topic", "t", benchTopic, "publish below this topic, such as devices/USER")
		fs.IntVarP(&f.window, "max-inflight", "M", 100, "how many messages of one publisher may be unacknowledged")
	}
	output := cli.OutputFlag(cmd, "text")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := errors.Join(f.serverFlags.check(), s.check(&f)); err != nil {
			return cli.Usage(err)
		}
		o, err := f.options()
		if err != nil {
			return err
		}
		l := newBenchRun(&f, s.plan(f.clients), o)
		if terminal, ok := cmd.ErrOrStderr().(*os.File); ok && !f.quiet && term.IsTerminal(int(terminal.Fd())) {
			l.progress = terminal
		}
		err = l.run(cmd.Context())
		if l.start.IsZero() { // the run has not begun, and err says why
			return addAdvice(err)
		}
		r := l.result(s.name)
		if l.plan.durable && r.Lost > 0 {
			err = errors.Join(err, fmt.Errorf("%d acknowledged messages were lost", r.Lost))
		}
		return addAdvice(errors.Join(err, output.Write(cmd.OutOrStdout(), r, r.print)))
	}
	return cmd
}

// check checks the flags of this kind of bench.
func (s scenario) check(f *benchFlags) error {
	switch {
	case f.clients < 1:
		return fmt.Errorf("-n %d: want at least 1", f.clients)
	case !(f.rate > 0 && f.rate <= 1e7):
		return fmt.Errorf("-r %v: want %s a second, up to ten million", f.rate, s.unit)
	case f.duration < 0:
		return fmt.Errorf("%v: want a time such as 30s or 5m", f.duration)
	case s.name == "connect":
		return nil
	case f.size < headerBytes:
		return fmt.Errorf("--size %d: want at least %d bytes, which identify the message", f.size, headerBytes)
	case topic.ValidateName(f.topic) != nil:
		return fmt.Errorf("-t %q: want a topic without wildcards", f.topic)
	case f.window < 1:
		return fmt.Errorf("-M %d: want at least 1", f.window)
	case s.name == "durable" && (f.protocol() != packet.V5 || f.qos == 0):
		return errors.New("durable needs QoS 1 or 2, and MQTT 5, which removes the sessions at the end")
	}
	return nil
}
