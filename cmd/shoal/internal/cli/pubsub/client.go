// Package pubsub contains the commands that speak MQTT: pub and sub, for people, scripts and
// probes, bench and demo. Flags and output of pub and sub are those of mosquitto_pub and
// mosquitto_sub; TestLikeMosquitto compares them.
package pubsub

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// answerTimeout limits the wait for each answer. It is longer than a cluster needs to elect new
// leaders after a node has died.
const answerTimeout = 30 * time.Second

// pingInterval is how long a server may be silent before pub and sub send PINGREQ. With the Keep
// Alive alone, they would need a minute to notice that a node has lost power.
const pingInterval = 10 * time.Second

// clientFlags are the flags that pub and sub share.
type clientFlags struct {
	serverFlags
	id, prefix  string
	will        packet.Will
	willPayload string
	resume      bool
	debug       bool
	expiry      int64
	topics      []string
	properties  properties
}

func (f *clientFlags) add(cmd *cobra.Command) {
	f.serverFlags.add(cmd)
	fs := cmd.Flags()
	fs.StringVarP(&f.url, "url", "L", "", "server and topic as mqtt(s)://[user[:password]@]host[:port]/topic, or ws(s)://…")
	fs.StringVarP(&f.id, "id", "i", "", "Client Identifier (default: a random one)")
	fs.StringVarP(&f.prefix, "id-prefix", "I", "", "prefix of the Client Identifier; the process id is appended")
	fs.BoolVarP(&f.resume, "disable-clean-session", "c", false, "resume the session, and keep it after disconnecting (needs -i)")
	fs.Int64VarP(&f.expiry, "session-expiry-interval", "x", 0, "seconds to keep the session after a disconnect, -1 for ever; MQTT 5 only (default: 0, with -c -1)")
	fs.StringVar(&f.will.Topic, "will-topic", "", "topic of the Will, which the server publishes when the connection is lost")
	fs.StringVar(&f.willPayload, "will-payload", "", "message of the Will")
	fs.Uint8Var((*uint8)(&f.will.QoS), "will-qos", 0, "QoS of the Will")
	fs.BoolVar(&f.will.Retain, "will-retain", false, "retain the Will")
	fs.Uint32Var(&f.will.DelaySeconds, "will-delay", 0, "seconds to delay the Will, which a reconnect cancels; MQTT 5 only")
	cli.ReadWith(fs, cli.Seconds, "session-expiry-interval", "will-delay")
	fs.StringArrayVarP(&f.topics, "topic", "t", nil, "topic")
	fs.StringArrayVarP(&f.properties.packets, "property", "D", nil, "MQTT 5 property: `packet` name value (user-property: two), as in -D publish content-type text/plain")
	fs.BoolVarP(&f.debug, "debug", "d", false, "show each packet on standard error")
	fs.Bool("nodelay", false, "no effect, for compatibility: packets are never delayed")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		rest, err := f.properties.parseArgs(args)
		if err != nil {
			return err
		}
		return cobra.NoArgs(cmd, rest)
	}
}

func (f *clientFlags) check() error {
	if err := f.serverFlags.check(); err != nil {
		return err
	}
	if f.topic != "" { // of the URL
		f.topics = append(f.topics, f.topic)
	}
	v5 := f.protocol() == packet.V5
	given := f.flagSet.Changed
	switch {
	case f.id != "" && f.prefix != "":
		return errors.New("-i and -I: want one of them")
	case f.resume && f.id == "":
		return errors.New("-c needs -i: a session is resumed by its Client Identifier")
	case f.expiry < -1 || f.expiry > math.MaxUint32:
		return fmt.Errorf("-x %d: want seconds from 0 to %d, or -1 for ever", f.expiry, uint32(math.MaxUint32))
	case given("session-expiry-interval") && !v5:
		return errors.New("-x needs MQTT 5")
	case f.expiry == -1 && f.id == "":
		return errors.New("-x -1 needs -i: nobody could resume the session")
	case f.will.Topic == "" && (f.willPayload != "" || f.will.QoS != 0 || f.will.Retain || f.will.DelaySeconds != 0):
		return errors.New("a Will needs --will-topic")
	case f.will.QoS > packet.QoS2:
		return fmt.Errorf("--will-qos %d: want 0, 1 or 2", f.will.QoS)
	case f.will.DelaySeconds != 0 && !v5:
		return errors.New("--will-delay needs MQTT 5")
	case len(f.properties.packets) > 0 && !v5:
		return errors.New("-D needs MQTT 5")
	case f.will.Topic != "":
		return checkTopicName("--will-topic", f.will.Topic)
	}
	return nil
}

// options returns the options of the client. Notes about lost connections go to notes.
func (f *clientFlags) options(notes io.Writer) (mqttclient.Options, error) {
	o, err := f.serverFlags.options()
	if err != nil {
		return o, err
	}
	p := f.properties.connect
	p.Version, p.KeepAlive = o.Connect.Version, o.Connect.KeepAlive
	p.HasUsername, p.Username, p.HasPassword, p.Password = o.Connect.HasUsername, o.Connect.Username, o.Connect.HasPassword, o.Connect.Password
	p.CleanStart, p.ClientID = !f.resume, f.id
	switch {
	case f.prefix != "":
		p.ClientID = fmt.Sprint(f.prefix, os.Getpid())
	case f.id == "":
		p.ClientID = "shoal-" + strings.ToLower(rand.Text()[:12])
	}
	switch {
	case f.flagSet.Changed("session-expiry-interval"):
		p.HasSessionExpiry, p.SessionExpiry = true, uint32(f.expiry) // -1 is the highest number
	case f.resume && !p.HasSessionExpiry:
		p.HasSessionExpiry, p.SessionExpiry = true, math.MaxUint32
	}
	if f.will.Topic != "" {
		will := f.will
		will.Payload = []byte(f.willPayload)
		f.properties.addToWill(&will)
		p.Will = &will
	}
	o.Connect, o.Disconnect, o.Probe = p, f.properties.disconnect, pingInterval
	if !f.quiet {
		o.Lost = func(err error) { fmt.Fprintf(notes, "shoal: %s; connecting again\n", cli.Plain(err)) }
		o.Regained = func(server string) { fmt.Fprintln(notes, "shoal: connected to", server) }
	}
	if f.debug {
		o.Trace = func(sent bool, t packet.Type, bytes int) {
			verb := "receives"
			if sent {
				verb = "sends"
			}
			fmt.Fprintf(notes, "%s %s %s %s, %d bytes\n", time.Now().Format("15:04:05.000000"), p.ClientID, verb, t, bytes)
		}
	}
	return o, nil
}

// addAdvice adds to an error what the user can do about it.
func addAdvice(err error) error {
	var refusal *mqttclient.Refusal
	advice := ""
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted")
	case errors.As(err, &refusal):
		advice = adviceFor[refusal.Code]
	case dial.IsRefused(err):
		advice = "no broker listens there: check -h and -p"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		advice = "give the CA of the server with --cafile"
	case errors.As(err, new(x509.HostnameError)):
		advice = "use a name that is in the server's certificate; for tests there is --insecure"
	}
	if advice == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, advice)
}

var adviceFor = map[packet.Code]string{
	packet.CodeUnsupportedProtocolVersion: "try -V 311",
	packet.CodeClientIdentifierNotValid:   "choose another one with -i",
	packet.CodeBadUserNameOrPassword:      "check -u and -P",
	packet.CodeNotAuthorized:              "the server may require -u and -P, or its access rules forbid it",
	packet.CodeSessionTakenOver:           "another client uses the same Client Identifier: choose your own with -i",
}

// Commands returns the commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{pubCommand(), subCommand(), benchCommand(), demoCommand()}
}
