package operate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// maxRuleFileBytes leaves room for comments in a file with the longest list.
const maxRuleFileBytes = 1 << 20

func ruleCommand() *cobra.Command {
	cmd := commandGroup("rule", "Manage and check the ACL: what users and groups may do",
		ruleListCommand(), ruleAddCommand(), ruleRemoveCommand(), ruleSetCommand(), ruleDefaultCommand(), ruleCheckCommand())
	cmd.Long = `Manage and check the ACL: what users and groups may do.

Each user and each group has a list of rules, and one list is for everybody. The first
rule that applies decides: of the user, of its groups in their order, of everybody, and
then of the node's rule file. A change applies to connected clients at once.`
	return cmd
}

// ruleOwner selects a list of rules. Without a user and a group, it is everybody's.
type ruleOwner struct{ user, group string }

func addOwnerFlags(cmd *cobra.Command) *ruleOwner {
	o := new(ruleOwner)
	cmd.Flags().StringVar(&o.user, "user", "", "the list of this user (default: the list for everybody)")
	cmd.Flags().StringVar(&o.group, "group", "", "the list of this group")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		switch isGiven := cmd.Flags().Changed; {
		case isGiven("user") && isGiven("group"):
			return cli.Usage(errors.New("want --user or --group, not both"))
		case (isGiven("user") || isGiven("group")) && *o == ruleOwner{}: // an unset shell variable must not mean everybody
			return cli.Usage(errors.New("--user or --group is empty; leave it out for everybody's list"))
		}
		return nil
	}
	return o
}

func (o ruleOwner) String() string {
	switch {
	case o.user != "":
		return "user " + quoteName(o.user)
	case o.group != "":
		return "group " + quoteName(o.group)
	}
	return "everybody"
}

func (a *apiClient) rules(ctx context.Context, o ruleOwner) (list types.RuleList, err error) {
	q := url.Values{}
	setParam(q, "user", o.user)
	setParam(q, "group", o.group)
	err = a.call(ctx, "list rules", http.MethodGet, "/api/v1/rules?"+q.Encode(), nil, &list)
	return list, err
}

// changeRules posts a change, and prints the list as it is then.
func (a *apiClient) changeRules(output *cli.Output, path string, change any) error {
	var list types.RuleList
	if err := a.call(a.cmd.Context(), "rule "+a.cmd.Name(), http.MethodPost, path, change, &list); err != nil {
		return err
	}
	if list.Group != "" && len(list.Rules) > 0 && a.lacksMembers(a.cmd.Context(), list.Group) { // the name may be misspelled
		printNote(a.cmd, "no user of the cluster is in the group "+quoteName(list.Group)+"; shoal user groups lists the groups")
	}
	return printRules(a.cmd, output, &list)
}

// lacksMembers is false also if the node does not answer.
func (a *apiClient) lacksMembers(ctx context.Context, group string) bool {
	var page struct{ Items []types.Group }
	err := a.call(ctx, "list groups", http.MethodGet, "/api/v1/groups?"+url.Values{"prefix": {group}, "limit": {"1"}}.Encode(), nil, &page)
	return err == nil && len(page.Items) > 0 && page.Items[0].Name == group && page.Items[0].Members == 0
}

// printRules prints a list as a file for "rule set", with the positions in comments.
func printRules(cmd *cobra.Command, output *cli.Output, list *types.RuleList) error {
	printNote(cmd, list.Note)
	return output.Write(cmd.OutOrStdout(), list, func(w io.Writer) error {
		var b strings.Builder
		fmt.Fprintf(&b, "# %s\n", ruleOwner{list.User, list.Group})
		if list.ManagedBy != "" {
			fmt.Fprintf(&b, "# managed by %s\n", managerText(list.ManagedBy))
		}
		if list.Default != "" {
			fmt.Fprintf(&b, "default: %s\n", list.Default)
		}
		if b.WriteString("rules:"); len(list.Rules) == 0 {
			b.WriteString(" []")
		}
		for i, r := range list.Rules {
			fmt.Fprintf(&b, "\n- %s  # %d", cli.Visible(r.String()), i+1)
		}
		for _, f := range list.Files {
			writeRuleFile(&b, &f)
		}
		_, err := fmt.Fprintln(w, b.String())
		return err
	})
}

// writeRuleFile writes comments, so that "rule set" does not copy the file's rules into the cluster.
func writeRuleFile(b *strings.Builder, f *types.RuleFile) {
	fmt.Fprintf(b, "\n\n# from the node's file %s, for listener %s:", quoteName(f.Path), strings.Join(f.Listeners, ", "))
	for _, r := range f.Rules {
		fmt.Fprintf(b, "\n# - %s", cli.Visible(strings.ReplaceAll(r.String(), "\n", " ")))
	}
	if f.More > 0 {
		fmt.Fprintf(b, "\n# and %d more", f.More)
	}
	fmt.Fprintf(b, "\n# default: %s", f.Default)
}

func ruleListCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "Print a list of rules for shoal rule set, and those of the node's files", Args: cobra.NoArgs}
	a, output, owner := apiFlags(cmd), cli.OutputFlag(cmd, "text"), addOwnerFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		list, err := a.rules(cmd.Context(), *owner)
		if err != nil {
			return err
		}
		return printRules(cmd, output, &list)
	}
	return cmd
}

func ruleAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add RULE...", Short: "Add a rule to a list", Args: cobra.MinimumNArgs(1),
		Long: `Add a rule to a list. Write allow or deny, the actions (publish, subscribe, connect),
and the Topic Filters. In a filter, %u is the user name and %c the Client Identifier.
A rule with further conditions is written in YAML, as in a rule file.

  shoal rule add --group sensors allow publish 'plant/%u/#'
  shoal rule add --user ann --position 1 deny publish,subscribe 'plant/7/#'
  shoal rule add '{deny: [connect], addresses: [192.0.2.0/24]}'`,
	}
	a, output, owner := apiFlags(cmd), cli.OutputFlag(cmd, "text"), addOwnerFlags(cmd)
	position := cmd.Flags().Int("position", 0, "the rule's place in the list, from 1 (default: the end)")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		rule, err := parseRuleArgs(args)
		if err != nil {
			return cli.Usage(err)
		}
		if cmd.Flags().Changed("position") && *position < 1 { // the API takes 0 for the end
			return cli.Usage(fmt.Errorf("--position %d: want 1 for the first place, or more", *position))
		}
		return a.changeRules(output, "/api/v1/rules/add", types.NewRule{User: owner.user, Group: owner.group, Rule: rule, Position: *position})
	}
	return cmd
}

func parseRuleArgs(args []string) (r types.Rule, err error) {
	switch verdict := strings.ToLower(args[0]); {
	case len(args) == 1 && strings.Contains(verdict, ":"):
		rules, _, err := acl.ParseSpecs([]byte("rules:\n- " + args[0]))
		if err != nil { // the user has written no second line
			return r, errors.New(strings.TrimPrefix(err.Error(), "rule at line 2: "))
		}
		if len(rules) != 1 {
			return r, errors.New("want one rule")
		}
		return rules[0], nil
	case len(args) > 1 && verdict == "allow":
		r.Allow = strings.Split(args[1], ",")
	case len(args) > 1 && verdict == "deny":
		r.Deny = strings.Split(args[1], ",")
	default:
		return r, errors.New("want allow or deny, actions and Topic Filters, as in: allow publish,subscribe 'plant/#'")
	}
	if len(args) > 2 {
		if slices.Contains([]string{"publish", "subscribe", "connect"}, strings.ToLower(args[2])) {
			return r, fmt.Errorf("%q would be a Topic Filter: write actions with a comma and no space, as in publish,subscribe. For a topic of this name, write the rule in YAML", args[2])
		}
		r.Topics = args[2:]
	}
	return r, r.Check()
}

func ruleRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "remove POSITION", Short: "Remove a rule from a list; shoal rule list shows the positions", Args: cobra.ExactArgs(1)}
	a, output, owner := apiFlags(cmd), cli.OutputFlag(cmd, "text"), addOwnerFlags(cmd)
	revision := revisionFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		position, err := strconv.Atoi(args[0])
		if err != nil || position < 1 {
			return cli.Usage(fmt.Errorf("POSITION %q: want the number that shoal rule list shows behind the rule", args[0]))
		}
		return a.changeRules(output, "/api/v1/rules/remove", types.RuleRemoval{User: owner.user, Group: owner.group, Position: position, Revision: *revision})
	}
	return cmd
}

func revisionFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("revision", "", "change the list only if it still has this revision, which shoal rule list -o json shows")
}

func ruleSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set FILE", Short: "Replace a list by the rules of a file", Args: cobra.ExactArgs(1),
		Long: `Replace a list by the rules of a file, which has the format of acl-rules. FILE may be -
for standard input. To empty a list, give a file with "rules: []".`,
	}
	a, output, owner := apiFlags(cmd), cli.OutputFlag(cmd, "text"), addOwnerFlags(cmd)
	revision := revisionFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		data, err := readInput(cmd, args[0], maxRuleFileBytes)
		if err != nil {
			return err
		}
		change := types.RulesChange{User: owner.user, Group: owner.group, Revision: *revision}
		text, err := filewatch.DecodeCommented(data)
		if err == nil && len(bytes.TrimSpace(text)) == 0 { // as after a failed command in a pipe
			err = errors.New(`is empty; write "rules: []" to remove all rules`)
		}
		if err == nil {
			_, _, err = acl.ParseSpecs(text)
		}
		if err != nil {
			return cli.Usage(fmt.Errorf("%s: %w", inputName(args[0]), err))
		}
		change.YAML = string(text)
		return a.changeRules(output, "/api/v1/rules", change)
	}
	return cmd
}

func ruleDefaultCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "default DECISION", Short: "Decide what holds if no rule applies: allow, deny or auto", Args: cobra.ExactArgs(1),
		Long: `Decide what holds if no rule applies: allow, deny or auto.

With auto, the default of the node's rule file holds. Without such a file, all topics
are allowed until the cluster gets a rule that allows one, or the default deny. From then
on it denies what no rule allows, whatever you remove. Only allow opens it again.

allow and deny replace the default of every rule file. So with allow, a file no longer
protects the topics that it does not name.`,
	}
	a, output := apiFlags(cmd), cli.OutputFlag(cmd, "text")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return a.changeRules(output, "/api/v1/rules", types.RulesChange{Default: strings.ToLower(args[0])})
	}
	return cmd
}

func ruleCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "check USER ACTION [TOPIC]", Short: "Say whether a user may do something, and by which rule", Args: cobra.MatchAll(cobra.MinimumNArgs(2), cobra.MaximumNArgs(3)),
		Long: `Say whether a user may do something, and by which rule. ACTION is publish, subscribe or
connect. The command changes nothing. Its exit code is 3 if the answer is no.

The answer is yes if any listener that has the user allows it. Where listeners or ways to
log in differ, the command lists them all. An empty USER is an anonymous client.

  shoal rule check sensor-17 publish plant/sensor-17/temperature`,
		Annotations: map[string]string{cli.FirstArgMayBeEmpty: ""},
	}
	a, output := apiFlags(cmd), cli.OutputFlag(cmd, "text")
	var q types.AccessQuestion
	cmd.Flags().StringVar(&q.Client, "client", "", "the Client Identifier (default: the user's fixed one, or its name)")
	cmd.Flags().IntVarP(&q.QoS, "qos", "q", 0, "the QoS of the message")
	cmd.Flags().BoolVarP(&q.Retain, "retain", "r", false, "the message is retained")
	cmd.Flags().StringVar(&q.Address, "address", "", "the client's IP address")
	cmd.Flags().StringVar(&q.Listener, "listener", "", "the name of the listener to which the client connects (default: all)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.User, q.Action, q.Topic = args[0], strings.ToLower(args[1]), strings.Join(args[2:], "")
		var answer types.AccessAnswer
		if err := a.call(cmd.Context(), "rule check", http.MethodPost, "/api/v1/rules/check", q, &answer); err != nil {
			return err
		}
		printNote(cmd, answer.Note)
		err := output.Write(cmd.OutOrStdout(), answer, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, cli.Visible(accessText(&answer)))
			return err
		})
		if err == nil && !answer.Allowed {
			return cli.Silent(cli.ExitNo)
		}
		return err
	}
	return cmd
}

// accessText returns the overall answer, and that of each listener and login if they differ.
func accessText(a *types.AccessAnswer) string {
	verdict := map[bool]string{true: "yes", false: "no"}
	text := verdict[a.Allowed] + ": " + a.Reason
	if a.Rule != nil {
		text += "\n" + a.Rule.String()
	}
	if a.Listeners == nil {
		return text
	}
	each, differ := "\n", false
	for _, l := range *a.Listeners {
		each += "\nlistener " + l.Listener
		if l.Login != "" {
			each += " (" + l.Login + ")"
		}
		each += ": " + verdict[l.Allowed] + ". " + l.Reason
		differ = differ || l.Reason != a.Reason
	}
	if differ {
		text += each
	}
	return text
}

// readInput returns a file, or standard input for "-".
func readInput(cmd *cobra.Command, path string, limit int64) ([]byte, error) {
	if path != "-" {
		return filewatch.ReadBytes(path, limit)
	}
	data, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), limit+1))
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("standard input: larger than %d bytes", limit)
	}
	return data, err
}

func inputName(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}
