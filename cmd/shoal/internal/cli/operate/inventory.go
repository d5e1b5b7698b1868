package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

func clientCommand() *cobra.Command {
	return commandGroup("client", "List clients and devices, end connections and ban clients",
		clientListCommand(),
		clientShowCommand(),
		clientForgetCommand(),
		clientEndedCommand(),
		deleteCommand("kick [CLIENT]", "clients", "End the connection of a client",
			`End the connection of a client, on whichever node it is.

An MQTT 5 client gets DISCONNECT 0x98. The session is kept, and the client may
connect again at once.`, "kicked"),
		clientBanCommand())
}

func sessionCommand() *cobra.Command {
	return commandGroup("session", "List, show, limit and delete sessions",
		listCommand[report.Session]{
			kind: "sessions", short: "List sessions, with the size of their queues", write: writeSessions, orders: sessionOrders,
			long: "List sessions, with the size of their queues.\n\nBYTES is what the queued messages take, with their topics and properties.",
			flags: append(sessionSelectors, selector{"connected", "connected", "true: list only sessions of connected clients; false: only the others"},
				selector{"offline-for", "offline_for", "list only clients that have been offline for this long, such as 30d"}),
		}.command(),
		sessionShowCommand(),
		sessionLimitCommand(),
		sessionDeleteCommand())
}

func sessionDeleteCommand() *cobra.Command {
	cmd := deleteCommand("delete [CLIENT]", "sessions", "Delete a session, with its subscriptions and queue",
		`Delete a session, with its subscriptions and all messages that wait for it.

A client that is connected is disconnected (0x98); its next connection begins a
new session.

--offline-for selects by itself, or narrows CLIENT, --prefix or --user. It spares
connectors, and a client that connects while the command runs.`, "deleted")
	cmd.Flags().String("user", "", "instead of CLIENT: every session of this user")
	cmd.Flags().Duration("offline-for", 0, "only clients that have been offline for this long, such as 30d")
	cmd.Flags().Bool("dry-run", false, "list the sessions, and delete none")
	cmd.Flags().String("bound", "", "delete only the sessions of the --dry-run that printed this, or none if they differ")
	return cmd
}

func subscriptionCommand() *cobra.Command {
	return commandGroup("subscription", "List subscriptions",
		listCommand[report.Subscription]{
			kind: "subscriptions", short: "List the subscriptions of one client, or of all", write: writeSubscriptions, orders: subscriptionOrders,
			arg: selector{"CLIENT", "client", ""}, flags: []selector{byPrefix, {"filter-prefix", "filter_prefix", "list only Topic Filters that begin with this"}},
		}.command())
}

func retainedCommand() *cobra.Command {
	return commandGroup("retained", "List, show and delete retained messages",
		listCommand[report.Register]{
			kind: "retained", short: "List retained messages, without their content", write: writeRetained, orders: retainedOrders, arg: selector{"FILTER", "filter", ""},
			long: "List retained messages, without their content.\n\nBYTES IN ALL is what a message takes: its topic, its properties and its content.",
			flags: []selector{
				{"older-than", "older_than", "list only messages that are older than this, such as 24h"},
				{"all", "all", "without FILTER, also list topics that begin with $"},
			},
		}.command(),
		retainedShowCommand(),
		deleteCommand("delete FILTER", "retained", "Delete the retained messages whose topics match a filter",
			`Delete the retained messages whose topics match a Topic Filter ('#' matches
all topics except those that begin with $).

The command publishes an empty retained message to each topic, as a client would:
subscribers receive these messages too, unless the topic has a control character.`, "deleted"))
}

// commandGroup makes a command that only has subcommands.
func commandGroup(name, short string, sub ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(sub...)
	return cmd
}

// listCommand describes a command that prints a list of the API, or a part of it.
type listCommand[T any] struct {
	kind, short string
	use         string // the command's name and its required argument; "" for a command "list"
	long        string // "" if there is no more to say than short
	write       func(io.Writer, []T)
	arg         selector // the argument of the command, "" for none
	flags       []selector
	orders      orders[T] // the zero value for a list that keeps the order of the API
}

// selector is an argument or flag that restricts a list. It sets a parameter of the API.
type selector struct{ name, param, usage string }

var byPrefix = selector{"prefix", "prefix", "list only Client Identifiers that begin with this"}

// sessionSelectors restrict lists of clients and sessions.
var sessionSelectors = []selector{
	byPrefix,
	{"user", "user", "list only clients of this user"},
	{"node", "node", "list only clients that are connected to this node"},
	{"backlog-gt", "backlog_gt", "list only sessions with more queued messages than this"},
}

// selectorReaders has the selectors whose values are not plain text.
var selectorReaders = map[string]cli.Reader{"connected": cli.Bool, "backlog-gt": cli.Whole, "older-than": cli.Duration, "offline-for": cli.Duration}

// listFlags are the flags that all lists have.
type listFlags struct {
	api           *apiClient
	output        *cli.Output
	watch         *cli.Watch
	cursor, order string
	limit         int
}

func (l listCommand[T]) command() *cobra.Command {
	cmd, f := l.commandAndFlags()
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return l.run(cmd, f, l.query(cmd, args)) }
	return cmd
}

// commandAndFlags returns the command without its RunE.
func (l listCommand[T]) commandAndFlags() (*cobra.Command, *listFlags) {
	cmd := &cobra.Command{Use: "list", Short: l.short, Long: l.long, Args: cobra.NoArgs}
	if l.use != "" {
		cmd.Use, cmd.Args = l.use, cobra.ExactArgs(1)
	} else if l.arg.name != "" {
		cmd.Use, cmd.Args = "list ["+l.arg.name+"]", cobra.MaximumNArgs(1)
	}
	f := &listFlags{api: apiFlags(cmd), output: cli.OutputFlag(cmd, "table"), watch: cli.WatchFlag(cmd)}
	for _, s := range l.flags {
		if s.name == "all" {
			cmd.Flags().Bool(s.name, false, s.usage)
			continue
		}
		cmd.Flags().String(s.name, "", s.usage)
		if read := selectorReaders[s.name]; read != nil {
			cli.ReadWith(cmd.Flags(), read, s.name)
		}
	}
	if l.orders.compare != nil {
		cmd.Flags().StringVar(&f.order, "sort", "", "read the whole list, and sort it by one of "+l.orders.names())
	}
	cmd.Flags().IntVar(&f.limit, "limit", 1000, "maximum number of entries to list")
	cmd.Flags().StringVar(&f.cursor, "cursor", "", "continue a list: the cursor that the previous list printed")
	return cmd, f
}

// query returns the parameters that the selectors set.
func (l listCommand[T]) query(cmd *cobra.Command, args []string) url.Values {
	q := url.Values{}
	for _, s := range l.flags {
		if f := cmd.Flag(s.name); f.Value.String() != f.DefValue {
			q.Set(s.param, f.Value.String())
		}
	}
	for _, arg := range args {
		setParam(q, l.arg.param, arg)
	}
	return q
}

// run prints the list that q selects.
func (l listCommand[T]) run(cmd *cobra.Command, f *listFlags, q url.Values) error {
	if f.limit < 1 {
		return cli.Usage(fmt.Errorf("--limit %d: want 1 or more", f.limit))
	}
	if err := l.orders.check(f.order); err != nil {
		return cli.Usage(err)
	}
	toRead := f.limit
	if f.order != "" { // the first entries in that order may be on any page
		toRead = math.MaxInt
	}
	return f.watch.Run(cmd, func(ctx context.Context, out io.Writer) error {
		all, err := fetchList[T](ctx, f.api, l.kind, q, f.cursor, toRead)
		if err != nil {
			return err
		}
		if l.orders.sort(all.Items, f.order); f.order != "" && len(all.Items) > f.limit {
			fmt.Fprintf(cmd.ErrOrStderr(), "These are the first %d of %d: --limit lists more.\n", f.limit, len(all.Items))
			all.Items = all.Items[:f.limit]
		}
		incomplete := incompleteError(l.kind, all.Missing)
		if err := f.output.Write(out, all, func(out io.Writer) error { return l.print(out, all) }); err != nil || f.watch.String() == "" {
			return cmp.Or(err, incomplete)
		}
		if incomplete != nil && !f.output.JSON() { // as an error, it would hide the list
			fmt.Fprintln(out, "\nshoal:", incomplete)
		}
		return nil
	})
}

// fetchList reads a list page by page, until it has limit entries or the list ends. A list that begins
// at a cursor continues an earlier one.
func fetchList[T any](ctx context.Context, a *apiClient, kind string, q url.Values, cursor string, limit int) (report.Page[T], error) {
	all := report.Page[T]{Items: []T{}, Next: cursor}
	note := ""
	for first := true; len(all.Items) < limit && (first || all.Next != ""); first = false {
		setParam(q, "cursor", all.Next)
		q.Set("limit", strconv.Itoa(min(limit-len(all.Items), types.MaxLimit)))
		var page struct {
			report.Page[T]
			Note string `json:"note"`
		}
		if err := a.call(ctx, "list "+kind, http.MethodGet, "/api/v1/"+kind+"?"+q.Encode(), nil, &page); err != nil {
			return all, err
		}
		if page.Note != note {
			note = page.Note
			printNote(a.cmd, note)
		}
		all.Items, all.Missing, all.Next = append(all.Items, page.Items...), append(all.Missing, page.Missing...), page.Next
	}
	return all, nil
}

// missingShardsError returns an error if shards were left out, because they have no leader.
func missingShardsError(shards []string) error {
	if len(shards) == 0 {
		return nil
	}
	return fmt.Errorf("the result is incomplete, because no leader answers for %s: see shoal cluster status, and repeat the command later",
		strings.Join(shards, ", "))
}

func (l listCommand[T]) print(out io.Writer, all report.Page[T]) error {
	w := cli.NewTableWriter(out)
	l.write(w, all.Items)
	if all.Next != "" {
		fmt.Fprintf(w, "\nThere may be more: continue with --cursor %s\n", value.VisibleShellWord(all.Next))
	}
	return w.Flush()
}

// setParam sets a parameter, or removes it if it is empty.
func setParam(q url.Values, name, value string) {
	if q.Del(name); value != "" {
		q.Set(name, value)
	}
}

// deleteCommand makes a command that deletes what its argument or --prefix selects, page by
// page.
func deleteCommand(use, kind, short, long, done string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.MaximumNArgs(1)}
	a := apiFlags(cmd)
	var prefix string
	by := "filter"
	if kind == "retained" {
		cmd.Args = cobra.ExactArgs(1)
	} else {
		by = "client"
		cmd.Flags().StringVar(&prefix, "prefix", "", "instead of CLIENT: every client whose Client Identifier begins with this")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q := url.Values{}
		setParam(q, "prefix", prefix)
		if len(args) == 1 {
			setParam(q, by, args[0])
		}
		want := "want either a Client Identifier or --prefix, and neither may be empty"
		if user := cmd.Flag("user"); user != nil {
			setParam(q, "user", user.Value.String())
			want = "want one of a Client Identifier, --prefix and --user, and it may not be empty"
		}
		offlineFor := cmd.Flag("offline-for")
		isByTime := offlineFor != nil && offlineFor.Changed
		// An empty selector may be an unset variable of a script, so it never means all clients.
		isByTimeAlone := isByTime && len(args) == 0 && !cmd.Flags().Changed("prefix") && !cmd.Flags().Changed("user")
		if len(q) != 1 && !isByTimeAlone {
			return cli.Usage(errors.New(want))
		}
		if isByTime {
			q.Set("offline_for", offlineFor.Value.String())
		}
		if dryRun := cmd.Flag("dry-run"); dryRun != nil && dryRun.Value.String() == "true" {
			return a.listToDelete(cmd.Context(), cmd.OutOrStdout(), q)
		}
		deleteAll := a.deleteAll
		if bound := cmd.Flag("bound"); bound != nil && bound.Changed {
			deleteAll = a.deleteListed
		}
		count, err := deleteAll(cmd.Context(), cmd.Name()+" "+kind, kind, q)
		if err == nil || count > 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "%d %s\n", count, done)
		}
		return err
	}
	return cmd
}

func (a *apiClient) deleteAll(ctx context.Context, what, kind string, q url.Values) (count int, err error) {
	q.Set("limit", strconv.Itoa(types.MaxLimit))
	var missing []string
	for {
		var d types.Deleted
		if err := a.call(ctx, what, http.MethodDelete, "/api/v1/"+kind+"?"+q.Encode(), nil, &d); err != nil {
			return count, err
		}
		printNote(a.cmd, d.Note)
		missing = append(missing, d.Missing...)
		if count += len(d.Items); d.Next == "" {
			return count, incompleteError(kind, missing)
		}
		q.Set("cursor", d.Next)
	}
}

func writeClients(w io.Writer, list []report.Session) {
	fmt.Fprintln(w, "CLIENT\tNODE\tSESSION\tQUEUED\tUSER\tADDRESS")
	for _, s := range list {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", quoteName(s.Client), s.Node, expiryText(&s), durableFigure(&s, s.Queued),
			orDash(quoteName(s.User)), orDash(quoteName(s.Address)))
	}
}

func writeSessions(w io.Writer, list []report.Session) {
	fmt.Fprintln(w, "CLIENT\tCONNECTED TO\tAWAY\tSESSION\tSUBSCRIPTIONS\tQUEUED\tBYTES\tDROPPED")
	for _, s := range list {
		away := "-"
		if s.Node == "" {
			away = secondsText(s.AwaySeconds)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", quoteName(s.Client), orDash(s.Node), away, expiryText(&s),
			durableFigure(&s, s.Subscriptions), durableFigure(&s, s.Queued), durableFigure(&s, s.QueuedBytes), durableFigure(&s, s.Dropped))
	}
}

func writeRetained(w io.Writer, list []report.Register) {
	fmt.Fprintln(w, "TOPIC\tBYTES IN ALL\tQOS\tAGE\tEXPIRES IN")
	for _, r := range list {
		expires := "-"
		if r.ExpiresSeconds != nil {
			expires = secondsText(*r.ExpiresSeconds)
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\n", quoteName(r.Topic), r.Bytes, r.QoS, secondsText(r.AgeSeconds), expires)
	}
}

// quoteName quotes a name that would break the table or the terminal.
func quoteName(s string) string {
	if q := strconv.Quote(s); q != `"`+s+`"` {
		return q
	}
	return s
}

// expiryText describes how long a session is kept after its connection has ended.
func expiryText(s *report.Session) string {
	switch {
	case !s.Durable:
		return "transient"
	case s.ExpirySeconds == 0xFFFFFFFF:
		return "kept for ever"
	}
	return "kept " + secondsText(uint64(s.ExpirySeconds))
}

// durableFigure returns a figure of a durable session. Only the node of a transient session knows its
// figures, so the result for it is "-".
func durableFigure(s *report.Session, n uint64) string {
	if !s.Durable {
		return "-"
	}
	return strconv.FormatUint(n, 10)
}

func secondsText(n uint64) string { return (time.Duration(n) * time.Second).String() }
