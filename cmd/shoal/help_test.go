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
