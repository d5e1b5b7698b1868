package main

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// flagValues are tried for each flag, until it has accepted two.
var flagValues = []string{"1", "2", "true", "false", "1s", "2s", "1MiB", "2MiB", "json", "yaml", "table", "text", "csv", "127.0.0.1", "127.0.0.2"}

// TestNoRepeatedFlagIsDropped gives two values to each flag of each command. It must keep both, or the command must
// refuse. Only a node's setting may be overridden, and then the command says so.
func TestNoRepeatedFlagIsDropped(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { checkRepeatedFlag(t, cmd, f) })
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(rootCommand())
}

func checkRepeatedFlag(t *testing.T, cmd *cobra.Command, f *pflag.Flag) {
	name := cmd.CommandPath() + " --" + f.Name
	var given []string
	for _, v := range flagValues {
		if len(given) < 2 && cmd.ParseFlags([]string{"--" + f.Name + "=" + v}) == nil {
			given = append(given, v)
		}
	}
	if len(given) < 2 {
		t.Errorf("%s takes only %q: add to flagValues", name, given)
		return
	}
	if list, isList := f.Value.(pflag.SliceValue); isList {
		if !slices.Equal(list.GetSlice(), given) {
			t.Errorf("%s keeps %q of %q", name, list.GetSlice(), given)
		}
		return
	}
	var said strings.Builder
	cmd.SetErr(&said)
	err, want := cmd.ValidateArgs(nil), "--"+f.Name+" is given more than once"
	if config.IsKey(f) && !strings.Contains(said.String(), want) || !config.IsKey(f) && (cli.ExitCode(err) != cli.ExitUsage || !strings.Contains(err.Error(), want)) {
		t.Errorf("%s drops one of %q: %v\n%s", name, given, err, &said)
	}
}

func TestFlagMayRepeatItsValue(t *testing.T) {
	cmd, _, err := rootCommand().Find([]string{"history", "list"})
	if err = cmp.Or(err, cmd.ParseFlags([]string{"-o", "json", "--output=json"}), cmd.ValidateArgs(nil)); err != nil {
		t.Error(err)
	}
}
