package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// flagError says what is wrong with a flag, and what to write instead.
func flagError(cmd *cobra.Command, err error) error {
	text := err.Error()
	var unknown *pflag.NotExistError
	var bare *pflag.ValueRequiredError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown):
		text += flagHint(cmd, unknown)
	case errors.As(err, &bare):
		text = flagNames(bare.GetFlag()) + " needs a value"
	case errors.As(err, &invalid):
		text = fmt.Sprintf("%s %s: %s", flagNames(invalid.GetFlag()), value.Quoted(invalid.GetValue()), invalid.Unwrap())
	}
	return Usage(fmt.Errorf("%s (see %s --help)", text, cmd.CommandPath()))
}

var (
	unexpectedArg = lazyregexp.New(`^unknown command .* for |^accepts (?:at most )?(\d+) arg\(s\), received (\d+)$`)
	missingArg    = lazyregexp.New(`^requires at least \d+ arg\(s\), only received \d+$`)
)

// argsError says in plain words which argument is unexpected or missing. Errors that do not come
// from cobra stay as they are.
func argsError(cmd *cobra.Command, args []string, err error) error {
	if err == nil || cmd.HasSubCommands() {
		return err
	}
	text, most := err.Error(), 0
	m := unexpectedArg.FindStringSubmatch(text)
	if m == nil && !missingArg.MatchString(text) {
		return err
	}
	if m != nil {
		most, _ = strconv.Atoi(m[1]) // none for a command without arguments
	}
	if m != nil && len(args) > most {
		text = fmt.Sprintf("unexpected argument %q", args[most]) + argHint(cmd, args[most])
	} else if names := strings.Fields(cmd.Use)[1:]; len(args) < len(names) {
		text = names[len(args)] + " is missing"
	}
	return fmt.Errorf("%s (see %s --help)", text, cmd.CommandPath())
}

// FirstArgMayBeEmpty is the annotation of a command that gives an empty first argument a meaning.
const FirstArgMayBeEmpty = "first-arg-may-be-empty"

// rejectEmptyArg refuses an empty argument. It is usually an unset shell variable, and the command would
// act on all objects instead of one.
func rejectEmptyArg(cmd *cobra.Command, args []string) error {
	_, firstMayBeEmpty := cmd.Annotations[FirstArgMayBeEmpty]
	for i, arg := range args {
		if arg == "" && (i > 0 || !firstMayBeEmpty) {
			names := strings.Fields(cmd.Use)[1:]
			return fmt.Errorf("%s is empty (see %s --help)", strings.Trim(names[min(i, len(names)-1)], "[]."), cmd.CommandPath())
		}
	}
	return nil
}

// flagNames returns how a flag can be written.
func flagNames(f *pflag.Flag) string {
	if f.Shorthand != "" {
		return "-" + f.Shorthand + ", --" + f.Name
	}
	return "--" + f.Name
}
