// Package cli contains what all commands of the program share: exit codes, the distinction
// between a failure and wrong usage, and the output formats.
package cli

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// Exit codes.
const (
	ExitFailed  = 1
	ExitUsage   = 2
	ExitNo      = 3  // the answer is no: health, readings, cluster can-lose, rule check, apply --dry-run, config from-mosquitto --strict
	ExitTimeout = 27 // the same as mosquitto_sub
)

const exitCodesHelp = `Exit codes: 0 success, 1 failure, 2 wrong usage or configuration,
3 a check says no (such as health, readings or cluster can-lose),
27 the time of sub -W ran out.`

// Error is an error with an exit code other than ExitFailed.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Usage marks an error as wrong usage, with the exit code ExitUsage.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return &Error{ExitUsage, err}
}

// Silent returns an error that only sets the exit code, because the command has printed everything
// already.
func Silent(code int) error { return &Error{code, errSilent} }

var errSilent = errors.New("")

// ExitCode returns the exit code for the error of a command.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if e := (*Error)(nil); errors.As(err, &e) {
		return e.Code
	}
	return ExitFailed
}

// Root returns the program's main command with these subcommands. Unexpected arguments and
// unknown flags are usage errors in all of them.
func Root(short string, commands ...[]*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:           "shoal",
		Short:         short,
		Long:          short + ".\n\n" + exitCodesHelp,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          rejectUnknownCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(slices.Concat(commands...)...)
	root.SetFlagErrorFunc(flagError)
	for _, cmd := range root.Commands() {
		enforceArgs(cmd)
	}
	return root
}

// enforceArgs makes unexpected arguments a usage error, in the command and all its subcommands. It
// also installs a Reader for each of their flags, and checks for repeated ones.
func enforceArgs(cmd *cobra.Command) {
	installReaders(cmd)
	watchRepeats(cmd)
	allowed := cmd.Args
	switch {
	case allowed != nil:
	case cmd.HasSubCommands():
		allowed = rejectUnknownCommand
	default:
		allowed = cobra.NoArgs
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := cmp.Or(checkRepeats(cmd), argsError(cmd, args, allowed(cmd, args))); err != nil {
			return Usage(err)
		}
		return Usage(rejectEmptyArg(cmd, args))
	}
	for _, sub := range cmd.Commands() {
		enforceArgs(sub)
	}
}

// rejectUnknownCommand refuses an argument of a command that has subcommands, and names the nearest one.
func rejectUnknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	text := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	if meant := suggestCommand(cmd, args); meant != "" {
		text += "; did you mean " + meant + "?"
	} else {
		text += argHint(cmd, args[0])
	}
	return Usage(fmt.Errorf("%s (see %s --help)", text, cmd.CommandPath()))
}

// Authorities reads the CA certificates in a PEM file. flag is the name of the flag, for
// errors.
func Authorities(flag, path string) (*x509.CertPool, error) {
	pem, err := filewatch.ReadPEM(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s %s: no PEM certificate", flag, path)
	}
	return pool, nil
}
