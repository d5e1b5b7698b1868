package main

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// TestHelpFitsALine: --help is for looking things up. What needs more words belongs in a command's long
// description, or in the details of a key.
func TestHelpFitsALine(t *testing.T) {
	const maxShort, maxUsage = 80, 100
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		if n := utf8.RuneCountInString(cmd.Short); n == 0 || n > maxShort {
			t.Errorf("%s: its summary has %d characters, want 1 to %d", cmd.CommandPath(), n, maxShort)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if config.IsKey(f) && cmd.Name() != "serve" {
				return
			}
			usage, _, _ := strings.Cut(f.Usage, " (default ") // pflag adds this part to other flags later
			if n := utf8.RuneCountInString(usage); n == 0 || n > maxUsage || strings.Contains(usage, "\n") {
				t.Errorf("%s --%s: its help has %d characters, want one line of 1 to %d", cmd.CommandPath(), f.Name, n, maxUsage)
			}
		})
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(rootCommand())
}

// TestHelpGroupsCommands: shoal --help has each command below a heading, and no heading names a command that is missing.
func TestHelpGroupsCommands(t *testing.T) {
	root := rootCommand()
	var out strings.Builder
	root.SetOut(&out)
	if code := execute(t.Context(), root, []string{"--help"}); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	help := out.String()
	if strings.Contains(help, "Commands:") {
		t.Errorf("add the commands without a heading to commandGroups:\n%s", help)
	}
	for _, g := range commandGroups {
		_, below, _ := strings.Cut(help, "\n"+g.title+":")
		below, _, _ = strings.Cut(below, "\n\n")
		for _, name := range g.commands {
			if !strings.Contains(below, "\n  "+name+" ") {
				t.Errorf("%s is not below %q:\n%s", name, g.title, help)
			}
		}
	}
}
