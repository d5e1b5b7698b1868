package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func banCommand() *cobra.Command {
	return commandGroup("ban", "Ban clients, users and addresses on all nodes",
		banAddCommand(),
		listCommand[types.Ban]{
			kind: "bans", short: "List the bans by operators, and those that nodes have set themselves", write: writeBans, flags: banSelectors("list only bans of this "),
		}.command(),
		banRemoveCommand())
}

// banSelectors returns the flags that select bans. Their usage begins with does.
func banSelectors(does string) []selector {
	return []selector{
		{"client", "client", does + "Client Identifier"},
		{"user", "user", does + "user"},
		{"address", "address", does + "IP address, or range such as 192.0.2.0/24"},
	}
}

const banHelp = `

The ban applies on all nodes, also after a restart. Clients that are connected are
disconnected (0x98), and refused when they come back (0x8A; MQTT 3: 0x05). Their
sessions stay: "shoal session delete" deletes one. The HTTP API and its commands
are not subject to bans.`

func banAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add", Short: "Ban a client, a user or an address", Args: cobra.NoArgs,
		Long: "Ban a client, a user or an address. Give one of --client, --user and --address." + banHelp,
	}
	var b types.NewBan
	fields := []*string{&b.Client, &b.User, &b.Address}
	for i, f := range banSelectors("ban this ") {
		cmd.Flags().StringVar(fields[i], f.name, "", f.usage)
	}
	banFlags(cmd, &b)
	return cmd
}

func clientBanCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ban CLIENT", Short: "Ban a client on all nodes", Args: cobra.ExactArgs(1),
		Long: "Ban a client on all nodes. \"shoal ban\" can also ban users and addresses, list the bans and end them." + banHelp,
	}
	banFlags(cmd, new(types.NewBan))
	return cmd
}

// banFlags adds the flags that all bans have. The command sets the ban b. If the command has an
// argument, that is the client to ban.
func banFlags(cmd *cobra.Command, b *types.NewBan) {
	a := apiFlags(cmd)
	var lasts time.Duration
	cmd.Flags().DurationVar(&lasts, "for", 0, "end the ban after this time, such as 1h (default: never)")
	cmd.Flags().StringVar(&b.Reason, "reason", "", "reason for the ban; the log and \"shoal ban list\" show it, but clients do not see it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, client := range args {
			b.Client = client
		}
		if len(slices.DeleteFunc([]string{b.Client, b.User, b.Address}, func(s string) bool { return s == "" })) != 1 {
			return cli.Usage(errors.New("nothing to ban: want exactly one of --client, --user and --address"))
		}
		if cmd.Flags().Changed("for") && (lasts < time.Second || lasts > types.MaxBanTime) {
			return cli.Usage(fmt.Errorf("--for %v: want a time from 1s to 100 years, or no --for for a ban that does not end by itself", lasts))
		}
		b.Seconds = uint64(lasts.Seconds())
		replaced := a.operatorBan(cmd.Context(), b)
		var done types.Ban
		if err := a.call(cmd.Context(), "ban", http.MethodPost, "/api/v1/bans", b, &done); err != nil {
			return err
		}
		text := fmt.Sprintf("%s is banned on all nodes %s", banTargetText(&done), banDurationText(&done))
		if replaced != nil {
			text += "\n" + replacedBanText(replaced)
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
		return err
	}
}

// operatorBan returns the ban that b would replace. It returns nil if it cannot tell, because that must not prevent a ban.
func (a *apiClient) operatorBan(ctx context.Context, b *types.NewBan) *types.Ban {
	q := url.Values{}
	setParam(q, "client", b.Client)
	setParam(q, "user", b.User)
	setParam(q, "address", b.Address)
	var page report.Page[types.Ban]
	if a.call(ctx, "list bans", http.MethodGet, "/api/v1/bans?"+q.Encode(), nil, &page) != nil {
		return nil
	}
	if i := slices.IndexFunc(page.Items, func(x types.Ban) bool { return x.Limit == types.ByOperator }); i >= 0 {
		return &page.Items[i]
	}
	return nil
}

func replacedBanText(b *types.Ban) string {
	text := "this replaces a ban with no end"
	if b.EndsSeconds != 0 {
		text = "this replaces a ban with " + secondsText(b.EndsSeconds) + " left"
	}
	if b.By != "" {
		text += ", by " + quoteName(b.By)
	}
	if b.Reason != "" {
		text += ", for the reason " + quoteName(b.Reason)
	}
	return text
}

func banRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove", Short: "End the ban of a client, a user or an address", Args: cobra.NoArgs,
		Long: "End the ban of a client, a user or an address. This also ends bans that nodes have set\nthemselves. Write an address or range as \"shoal ban list\" does.",
	}
	a := apiFlags(cmd)
	flags := banSelectors("end the ban of this ")
	given := make([]string, len(flags))
	for i, f := range flags {
		cmd.Flags().StringVar(&given[i], f.name, "", f.usage)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		q := url.Values{}
		for i, f := range flags {
			setParam(q, f.param, given[i])
		}
		if len(q) != 1 {
			return cli.Usage(errors.New("no ban selected: want one of --client, --user and --address"))
		}
		var d types.Deleted
		if err := a.call(cmd.Context(), "end a ban", http.MethodDelete, "/api/v1/bans?"+q.Encode(), nil, &d); err != nil {
			return err
		}
		for i, item := range d.Items {
			d.Items[i] = quoteName(item)
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "no longer banned: %s\n", strings.Join(d.Items, ", "))
		return err
	}
	return cmd
}

// banTargetText says who is banned.
func banTargetText(b *types.Ban) string {
	var list []string
	for _, x := range []struct{ kind, name string }{{"client", b.Client}, {"user", b.User}, {"address", b.Address}} {
		if x.name != "" {
			list = append(list, x.kind+" "+quoteName(x.name))
		}
	}
	return strings.Join(list, ", ")
}

func banDurationText(b *types.Ban) string {
	if b.EndsSeconds == 0 {
		return "until you end it"
	}
	return "for " + secondsText(b.EndsSeconds)
}

func writeBans(w io.Writer, list []types.Ban) {
	fmt.Fprintln(w, "BANNED\tON\tBY\tENDS IN\tREASON")
	for _, b := range list {
		on, by, ends, reason := "node "+b.Node, "the node", "-", "limit "+b.Limit
		if b.Limit == types.ByOperator {
			on, by, reason = "all nodes", b.By, b.Reason
		}
		if b.EndsSeconds != 0 {
			ends = secondsText(b.EndsSeconds)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", banTargetText(&b), on, orDash(quoteName(by)), ends, orDash(quoteName(reason)))
	}
}
