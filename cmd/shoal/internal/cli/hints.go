package cli

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file says what to write instead of a flag or an argument that does not exist.

// mosquittoShortFlags maps the short flags of the program mosquitto to its long ones.
var mosquittoShortFlags = map[string]string{"p": "port", "v": "verbose", "d": "daemon", "f": "file"}

// flagSynonyms are what other clients call our flags.
var flagSynonyms = map[string][]string{
	"password": {"pw"}, "pass": {"pw"}, "user": {"username"}, "client-id": {"id", "client"}, "clientid": {"id", "client"}, "payload": {"message"}, "ca": {"cafile"}, "cafile": {"ca"},
	"hostname": {"host", "http-addr"}, "server": {"host", "http-addr"}, "broker": {"host", "http-addr"}, "addr": {"host", "http-addr"},
	"host": {"http-addr"}, "port": {"http-addr", "base-port"}, "url": {"http-addr", "host"}, "token": {"http-token-file"}, "json": {"output"}, "format": {"output"},
}

// flagHint returns the end of the error about an unknown flag: what is probably meant.
func flagHint(cmd *cobra.Command, unknown *pflag.NotExistError) string {
	name, isShort := unknown.GetSpecifiedName(), unknown.GetSpecifiedShortnames() != ""
	if isShort {
		name = mosquittoShortFlags[name]
	}
	switch {
	case name == "version":
		return "; shoal version prints it"
	case name == "test-config":
		return "; shoal config check does that"
	case !cmd.HasParent():
		return "; flags follow a command, as in shoal serve -c shoal.yaml"
	case name == "":
		return ""
	case cmd.Flags().Lookup(config.FileFlag) != nil:
		return "; " + config.InsteadOf(name)
	}
	var known []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			known = append(known, f.Name)
		}
	})
	for _, other := range flagSynonyms[name] {
		if slices.Contains(known, other) {
			return "; did you mean --" + other + "?"
		}
	}
	if similar := config.Similar(name, known); similar != "" && !isShort {
		return "; did you mean --" + similar + "?"
	}
	return ""
}

// argHint returns the end of the error about an unexpected argument.
func argHint(cmd *cobra.Command, arg string) string {
	if w := cmd.Flags().Lookup("watch"); w != nil && w.Changed {
		return "; a time for --watch is written --watch=5s"
	}
	hint := ""
	if _, err := value.Bool(arg); err == nil {
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				hint = fmt.Sprintf("; a value for --%s is written --%[1]s=%s", f.Name, arg)
			}
		})
	}
	if f := cmd.Flags().Lookup(config.FileFlag); f != nil && !f.Changed && strings.Contains(arg, ".") {
		hint = "; a file is given with -c"
	}
	return hint
}

// Misspelled replaces the usage error of a command line in which a long flag has one hyphen, or a
// dash from a word processor. Such a flag is taken for short ones, or for an argument, so the error
// would be about something else.
func Misspelled(cmd *cobra.Command, args []string, err error) error {
	if ExitCode(err) != ExitUsage {
		return err
	}
	for _, arg := range args {
		written, _, _ := strings.Cut(arg, "=")
		name := strings.TrimLeft(written, "-–—−")
		if name == written || strings.HasPrefix(written, "--") {
			continue
		}
		if len(name) > 2 && (name == "help" || cmd.Flags().Lookup(name) != nil) {
			return Usage(fmt.Errorf("%s: write --%s, with two hyphens", value.Quoted(written), name))
		}
		if written[0] >= utf8.RuneSelf && len(name) == 1 && cmd.Flags().ShorthandLookup(name) != nil {
			return Usage(fmt.Errorf("%s: write -%s, with a hyphen", value.Quoted(written), name))
		}
	}
	return err
}
