package pubsub

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/plant"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// minDemoInterval keeps the times of readings apart: they are in milliseconds.
const minDemoInterval = 10 * time.Millisecond

func demoCommand() *cobra.Command {
	var f serverFlags
	cmd := &cobra.Command{
		Use: "demo", Short: "Run the simulated sensors of a small factory against a broker",
		Long: `Run the simulated sensors of a small factory against a broker.

Six presses publish JSON with QoS 2 to plant/LINE/PRESS/data, and keep retained
messages in plant/LINE/PRESS/state and plant/LINE/PRESS/alarm. Two clients read
them; one has a persistent session and is away half of the time. All Client
Identifiers begin with "demo-". The broker must speak MQTT 5.

Ctrl-C stops them. The retained messages stay, and the sessions end within five
minutes. "shoal dev --demo" runs the same sensors with a cluster of their own.`,
	}
	f.add(cmd)
	fs := cmd.Flags()
	for _, fixed := range []string{"qos", "keepalive", "protocol-version"} {
		fs.Lookup(fixed).Hidden = true
	}
	fs.Lookup("quiet").Usage = "print only errors"
	interval := fs.Duration("interval", time.Second, "time between two readings of a press; a shorter one makes the factory run faster")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		err := f.check()
		switch {
		case fs.Changed("qos") || fs.Changed("keepalive") || f.protocol() != packet.V5:
			err = errors.New("demo takes no -q, -k or -V: its clients have their own settings, and speak MQTT 5")
		case *interval < minDemoInterval || *interval > time.Hour:
			err = fmt.Errorf("--interval %v: want %v to 1h", *interval, minDemoInterval)
		}
		if err != nil {
			return cli.Usage(err)
		}
		o, err := f.options()
		if err != nil {
			return err
		}
		if err := tryToConnect(cmd, o); err != nil {
			return addAdvice(err)
		}
		if !f.quiet {
			fmt.Fprintf(cmd.OutOrStdout(), "%d presses publish to plant/#; Ctrl-C stops them\n", plant.Presses)
		}
		var mu sync.Mutex
		plant.Run(cmd.Context(), plant.Config{Broker: o, Step: *interval, Failed: func(client string, err error) {
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintf(cmd.ErrOrStderr(), "shoal: %s: %s; trying again\n", client, cli.Plain(err))
		}})
		return nil
	}
	return cmd
}

// tryToConnect finds a wrong address or password. The plant's own clients never give up.
func tryToConnect(cmd *cobra.Command, o mqttclient.Options) error {
	hub := mqttclient.NewHub()
	defer hub.Close()
	o.Connect.ClientID = "demo-check"
	c, err := mqttclient.Open(cmd.Context(), hub, o)
	if err != nil {
		return err
	}
	return c.Close()
}
