package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// singleValue is the value of a flag that is no list. pflag would keep only the last of several values.
type singleValue struct {
	pflag.Value
	text               string
	isSet, hasReplaced bool
}

func (v *singleValue) Set(text string) error {
	v.hasReplaced = v.hasReplaced || v.isSet && text != v.text
	v.text, v.isSet = text, true
	return v.Value.Set(text)
}

// watchRepeats lets checkRepeats know of the command's flags.
func watchRepeats(cmd *cobra.Command) {
	for _, fs := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		fs.VisitAll(func(f *pflag.Flag) {
			switch f.Value.(type) {
			case pflag.SliceValue, *singleValue:
			default:
				f.Value = &singleValue{Value: f.Value}
			}
		})
	}
}

// checkRepeats refuses a flag that takes one value and has got several. A node's settings come in layers, though, and the
// Helm chart overrides a flag by repeating it. So for these it says that the last one counts.
func checkRepeats(cmd *cobra.Command) error {
	var refused []string
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch v, isSingle := f.Value.(*singleValue); {
		case !isSingle || !v.hasReplaced:
		case config.IsKey(f):
			fmt.Fprintf(cmd.ErrOrStderr(), "shoal: %s is given more than once, and only its last value counts\n", flagNames(f))
		default:
			refused = append(refused, flagNames(f)+" is given more than once, and takes only one value")
		}
	})
	if refused == nil {
		return nil
	}
	return fmt.Errorf("%s (see %s --help)", strings.Join(refused, "; "), cmd.CommandPath())
}
