package operate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

const devicesKind = "devices"

// clientListCommand lists connections, or devices if one of their flags is given.
func clientListCommand() *cobra.Command {
	connections := listCommand[report.Session]{
		kind: "clients", write: writeClients, orders: sessionOrders, flags: sessionSelectors,
		short: "List the clients that are connected, or those that are offline or silent",
		long: `List the clients that are connected, on any node. Each row has the client's node,
kind of session, queued messages, user and network address.

With --silent-for, --offline, --denied or --all, list devices instead: every
client that has connected, and every user of the cluster that never has. A
device must match all flags. --sort then takes one of
` + deviceOrders.names() + `.

A device is silent while it publishes nothing that is accepted. So --silent-for
finds those that are dead, hung, denied or were never switched on.`,
	}
	cmd, common := connections.commandAndFlags()
	flags := cmd.Flags()
	silentFor := flags.Duration("silent-for", 0, "list devices that have published nothing for this long, such as 10m")
	offline := flags.Bool("offline", false, "list devices that are not connected, or never were")
	denied := flags.Bool("denied", false, "list devices whose publishes are being denied")
	all := flags.Bool("all", false, "list all devices, connected or not")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q := connections.query(cmd, args)
		if !flags.Changed("silent-for") && !*offline && !*denied && !*all {
			return connections.run(cmd, common, q)
		}
		if q.Has("backlog_gt") {
			return cli.Usage(errors.New("--backlog-gt does not apply to devices: use shoal session list --backlog-gt"))
		}
		q.Set("silent_for", silentFor.String())
		if *offline {
			q.Set("connected", "false")
		}
		if *denied {
			q.Set("denied", "true")
		}
		return listCommand[devices.Device]{kind: devicesKind, write: writeDevices, orders: deviceOrders}.run(cmd, common, q)
	}
	return cmd
}

var deviceOrders = orders[devices.Device]{"client", map[string]func(a, b devices.Device) int{
	"client": ascending(func(d devices.Device) string { return cmp.Or(d.Client, d.User) }),
	"node":   ascending(func(d devices.Device) string { return d.Node }),
	"user":   ascending(func(d devices.Device) string { return d.User }),
	"silent": largestFirst(func(d devices.Device) uint64 { return d.SilentSeconds }),
	"denied": largestFirst(func(d devices.Device) uint64 { return d.Denied }),
	"last-seen": largestFirst(func(d devices.Device) uint64 {
		if d.LastSeen == nil {
			return math.MaxUint64
		}
		return d.LastSeen.AgoSeconds
	}),
}}

func writeDevices(w io.Writer, list []devices.Device) {
	fmt.Fprintln(w, "CLIENT\tUSER\tSTATE\tCONNECTED FOR\tLAST SEEN\tLAST PUBLISH\tPUBLISHED\tDENIED\tREFUSED LOGINS")
	for _, d := range list {
		connected := "-"
		if d.State == devices.Connected && d.ConnectedAt != nil {
			connected = ageText(d.ConnectedAt)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t%d\n", orDash(quoteName(d.Client)), orDash(quoteName(d.User)), deviceStateText(&d),
			connected, momentAgo(d.LastSeen), momentAgo(d.LastPublish), d.Published, d.Denied, d.Refused)
	}
}

func deviceStateText(d *devices.Device) string {
	state := strings.ReplaceAll(d.State, "_", " ")
	if d.BeingDenied {
		state += ", denied"
	}
	return state
}

func ageText(m *devices.Moment) string {
	if hours := m.AgoSeconds / 3600; hours >= 48 {
		return fmt.Sprintf("%dd%dh", hours/24, hours%24)
	}
	return secondsText(m.AgoSeconds)
}

func momentAgo(m *devices.Moment) string {
	if m == nil {
		return "-"
	}
	return ageText(m) + " ago"
}

func momentText(m *devices.Moment) string {
	if m == nil {
		return "-"
	}
	return fmt.Sprintf("%s (%s)", momentAgo(m), m.Time.Local().Format(time.RFC3339))
}

func clientShowCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "show CLIENT", Short: "Show one device: last seen, last publish, counts and refusals", Args: cobra.ExactArgs(1)}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		page, err := fetchList[devices.Device](cmd.Context(), a, devicesKind, url.Values{"client": args}, "", 1)
		if err != nil {
			return err
		}
		incomplete := incompleteError(devicesKind, page.Missing)
		if len(page.Items) == 0 {
			return cmp.Or(incomplete, fmt.Errorf("client %q %w: it has never connected, or was forgotten", args[0], devices.ErrUnknown))
		}
		d := struct {
			*devices.Device
			Delays []health.Delay `json:"delays,omitempty"`
		}{&page.Items[0], a.delays(cmd.Context(), args[0])}
		return cmp.Or(output.Write(cmd.OutOrStdout(), d, func(w io.Writer) error { return writeDevice(w, d.Device, d.Delays...) }), incomplete)
	}
	return cmd
}

func writeDevice(out io.Writer, d *devices.Device, heldBack ...health.Delay) error {
	w := cli.NewTableWriter(out)
	line := func(name, format string, args ...any) { fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...)) }
	line("client", "%s", orDash(quoteName(d.Client)))
	line("user", "%s", orDash(quoteName(d.User)))
	line("state", "%s", deviceStateText(d))
	line("first seen", "%s", momentText(d.FirstSeen))
	line("last seen", "%s", momentText(d.LastSeen))
	line("last publish", "%s", momentText(d.LastPublish))
	if d.ConnectedAt != nil {
		session, keepAlive := "clean", "none"
		if d.Durable {
			session = "persistent"
		}
		if d.KeepAliveSeconds > 0 {
			keepAlive = secondsText(uint64(d.KeepAliveSeconds))
		}
		line("connected", "%s", momentText(d.ConnectedAt))
		line("connection", "to node %s, listener %s, from %s, MQTT %s, %s session", d.Node, d.Listener, cmp.Or(d.Address, "a local socket"), packet.Version(d.Protocol), session)
		line("keep-alive", "%s", keepAlive)
		line("will topic", "%s", orDash(quoteName(d.WillTopic)))
	}
	if d.EndReason != "" {
		line("ended", "%s", quoteName(d.EndReason))
	}
	line("connections", "%d", d.Connects)
	line("messages", "%d published, %d delivered to it", d.Published, d.Delivered)
	if d.LastDenied != nil {
		line("denied publishes", "%d, the last %s to %q: %s", d.Denied, momentAgo(d.LastDenied), d.DeniedTopic, quoteName(d.DeniedReason))
	}
	if d.LastRefused != nil {
		line("refused logins", "%d, the last %s: %s", d.Refused, momentAgo(d.LastRefused), quoteName(d.RefusedReason))
	}
	for _, x := range heldBack {
		line("held back", "it %s", x.Text())
		line("to do", "%s", x.Action)
	}
	return w.Flush()
}

func clientForgetCommand() *cobra.Command {
	cmd := deleteCommand("forget [CLIENT]", devicesKind, "Remove a retired device from the list of devices",
		`Remove a device that is offline from the list of devices, on all nodes.

It is listed again if it connects. Its session and its user stay: see
shoal session delete and shoal user remove.`, "forgotten")
	cmd.Flags().String("user", "", "instead of CLIENT: every offline device of this user")
	return cmd
}

// incompleteError returns an error if a list has left out nodes or shards.
func incompleteError(kind string, missing []string) error {
	if kind != devicesKind || len(missing) == 0 {
		return missingShardsError(missing)
	}
	return fmt.Errorf("the result is incomplete, because it lacks the answer of %s: see shoal cluster status, and repeat the command later",
		strings.Join(slices.Compact(slices.Sorted(slices.Values(missing))), ", "))
}
