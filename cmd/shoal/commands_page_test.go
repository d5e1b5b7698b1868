package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// TestCommandsPage: docs/commands.md has the help of every command, and describes a flag that
// many commands share only once.
func TestCommandsPage(t *testing.T) {
	checkGeneratedPage(t, "docs/commands.md", commandsPage(t))
}

// sharedFlags are the groups of flags that the page describes once. A command links to a group if
// it has all of these flags, with the same help as the command that is named here.
var sharedFlags = []struct{ title, command, names string }{
	{"API flags", "backup", "http-addr http-token-file ca"},
	{"Table output", "backup", "output"},
	{"Text output", "config check", "output"},
	{"Watch flag", "cluster members", "watch"},
	{"Paging flags", "session list", "limit cursor"},
	{"Time flags", "erase", "since until"},
	{"Tenant flag", "session list", "tenant"},
	{"Connection flags", "pub", "host port unix ws protocol-version keepalive username pw scram " +
		"cafile capath tls-use-os-certs cert key insecure tls-version tls-alpn"},
	{"Session flags", "pub", "url id id-prefix disable-clean-session session-expiry-interval property " +
		"will-topic will-payload will-qos will-retain will-delay debug quiet nodelay"},
	{"Load flags", "bench pub", "time size max-inflight"},
	{"Progress flag", "bench pub", "quiet"},
	{"Password file flag", "user", "file"},
}

// maxFlagRepeats is how many commands may describe the same flag before it belongs in sharedFlags.
const maxFlagRepeats = 4

// flagGroup is an entry of sharedFlags with its flags.
type flagGroup struct {
	title string
	flags []*pflag.Flag
}

// commandsWriter builds docs/commands.md.
type commandsWriter struct {
	page    strings.Builder
	groups  []flagGroup
	repeats map[string]int // how many commands describe a flag themselves, by its help
}

func commandsPage(t *testing.T) string {
	t.Helper()
	root := rootCommand()
	w := &commandsWriter{groups: flagGroups(t, root), repeats: map[string]int{}}
	w.page.WriteString("# Commands\n\nA test generates this page from the help of the binary. Every command takes `--help`.\n" +
		"[configuration.md](configuration.md) lists the settings of a node, and the [forms of values](configuration.md#values).\n\n" +
		strings.Join(strings.Fields(strings.TrimPrefix(cli.Root("").Long, ".")), " ") + "\n\n| command | purpose |\n|---|---|\n")
	for _, cmd := range listedCommands(root) {
		fmt.Fprintf(&w.page, "| %s | %s |\n", titleLink(cmd.CommandPath()), cell(cmd.Short))
	}
	w.page.WriteString("\n## Shared flags\n\nEach command below links to the groups of flags that it takes.\n")
	for _, g := range w.groups {
		fmt.Fprintf(&w.page, "\n### %s\n\n```\n%s\n```\n", g.title, helpOfFlags(g.flags...))
	}
	for _, cmd := range listedCommands(root) {
		w.writeCommand(cmd, "##")
	}
	for help, n := range w.repeats {
		if n > maxFlagRepeats {
			t.Errorf("%d commands describe this flag; add it to sharedFlags:\n%s", n, help)
		}
	}
	return w.page.String()
}

// flagGroups looks up the flags of sharedFlags.
func flagGroups(t *testing.T, root *cobra.Command) (groups []flagGroup) {
	t.Helper()
	for _, shared := range sharedFlags {
		cmd, _, err := root.Find(strings.Fields(shared.command))
		if err != nil {
			t.Fatal(err)
		}
		g := flagGroup{title: shared.title}
		for _, name := range strings.Fields(shared.names) {
			f := cmd.Flag(name)
			if f == nil {
				t.Fatalf("sharedFlags: shoal %s has no flag --%s", shared.command, name)
			}
			g.flags = append(g.flags, f)
		}
		groups = append(groups, g)
	}
	return groups
}

// writeCommand adds the help of a command and of its subcommands.
func (w *commandsWriter) writeCommand(cmd *cobra.Command, heading string) {
	own, links := w.splitFlags(cmd)
	parts := []string{cmd.Short}
	if cmd.Long != "" {
		parts[0] = strings.TrimSpace(cmd.Long)
	}
	if !cmd.HasAvailableSubCommands() || len(own) > 0 {
		parts = append(parts, "Usage: "+cmd.UseLine())
	}
	if cmd.HasExample() {
		parts = append(parts, "Examples:\n"+strings.TrimRight(cmd.Example, "\n"))
	}
	if len(own) > 0 {
		parts = append(parts, helpOfFlags(own...))
	}
	for _, f := range own {
		w.repeats[helpOfFlags(f)]++
	}
	fmt.Fprintf(&w.page, "\n%s %s\n\n```\n%s\n```\n", heading, cmd.CommandPath(), strings.Join(parts, "\n\n"))
	if len(links) > 0 {
		fmt.Fprintf(&w.page, "\nShared flags: %s.\n", strings.Join(links, ", "))
	}
	for _, sub := range listedCommands(cmd) {
		w.writeCommand(sub, "###")
	}
}

// splitFlags returns the flags that a command must describe itself, and links to all others.
func (w *commandsWriter) splitFlags(cmd *cobra.Command) (own []*pflag.Flag, links []string) {
	cmd.InheritedFlags() // adds them to cmd.Flags
	described := map[string]bool{"help": true}
	if cmd.Flags().Lookup(config.FileFlag) != nil {
		keyFlags().VisitAll(func(f *pflag.Flag) { described[f.Name] = f.Name != config.FileFlag })
		links = append(links, "[all settings](configuration.md)")
	}
	for _, g := range w.groups {
		if g.isTakenBy(cmd) {
			for _, f := range g.flags {
				described[f.Name] = true
			}
			links = append(links, titleLink(g.title))
		}
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && !described[f.Name] {
			own = append(own, f)
		}
	})
	return own, links
}

// isTakenBy reports whether the command has all flags of the group, with the same help.
func (g flagGroup) isTakenBy(cmd *cobra.Command) bool {
	for _, want := range g.flags {
		if f := cmd.Flag(want.Name); f == nil || helpOfFlags(f) != helpOfFlags(want) {
			return false
		}
	}
	return true
}

// helpOfFlags returns the lines that --help prints for the flags.
func helpOfFlags(flags ...*pflag.Flag) string {
	fs := pflag.NewFlagSet("help", pflag.ContinueOnError)
	fs.SortFlags = false
	for _, f := range flags {
		fs.AddFlag(f)
	}
	return strings.TrimRight(fs.FlagUsages(), " \n")
}

// listedCommands returns the subcommands that --help shows.
func listedCommands(parent *cobra.Command) (listed []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() {
			listed = append(listed, cmd)
		}
	}
	return listed
}

// titleLink returns a link to a title of the same page.
func titleLink(title string) string {
	return fmt.Sprintf("[%s](#%s)", title, strings.ReplaceAll(strings.ToLower(title), " ", "-"))
}
