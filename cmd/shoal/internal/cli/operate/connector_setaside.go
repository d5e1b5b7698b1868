package operate

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// setAsideCommand makes the command retry or discard.
func setAsideCommand(verb, short, long, done string) *cobra.Command {
	cmd := &cobra.Command{Use: verb + " NAME [ID...]", Short: short, Long: long, Args: cobra.MinimumNArgs(1)}
	a := apiFlags(cmd)
	var flags connector.Selection
	cmd.Flags().BoolVar(&flags.All, "all", false, "instead of IDs: all dead letters of the connector")
	cmd.Flags().StringVar(&flags.Topic, "topic", "", "instead of IDs: the messages whose topic matches this Topic Filter")
	cmd.Flags().StringVar(&flags.Reason, "reason", "", "instead of IDs: the messages whose reason contains this text")
	cmd.Flags().BoolVar(&flags.DryRun, "dry-run", false, "only count the messages")
	cmd.Flags().StringVar(&flags.Bound, "bound", "", "take only what the --dry-run that printed this has counted")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, name := range []string{"topic", "reason"} {
			if f := cmd.Flag(name); f.Changed && f.Value.String() == "" { // an unset shell variable must not select more
				return cli.Usage(fmt.Errorf("--%s is empty; give it a value, or leave it out", name))
			}
		}
		if err := checkBoundFlag(cmd); err != nil {
			return err
		}
		flags.Name = args[0]
		left, err := setAsideSelections(flags, args[1:])
		if err != nil {
			return cli.Usage(err)
		}
		count, bound := 0, ""
		for len(left) > 0 && err == nil {
			var h connector.Handled
			err = a.call(cmd.Context(), verb+" messages", http.MethodPost, "/api/v1/connector/"+verb, left[0], &h)
			if count, bound, left[0].Cursor = count+h.Messages, h.Bound, h.Next; h.Next == "" {
				left = left[1:]
			}
		}
		switch {
		case flags.DryRun && err == nil:
			fmt.Fprintf(cmd.OutOrStdout(), "%d would be %s\n", count, done)
			if flags.IsPaged() && count > 0 {
				printNote(cmd, boundHint("replace --dry-run with ", bound))
			}
		case !flags.DryRun && (err == nil || count > 0):
			fmt.Fprintf(cmd.OutOrStdout(), "%d %s\n", count, done)
		}
		return err
	}
	return cmd
}

// setAsideSelections returns what the flags select, or else one selection for each ID.
func setAsideSelections(flags connector.Selection, ids []string) (list []connector.Selection, err error) {
	if flags.IsPaged() == (len(ids) > 0) {
		return nil, errors.New(`want either --all or the IDs that "shoal connector set-aside" lists; --topic and --reason can take the place of --all`)
	}
	if flags.IsPaged() {
		return []connector.Selection{flags}, flags.Check()
	}
	for _, id := range ids {
		if flags.ID, err = strconv.ParseUint(id, 10, 63); err != nil || flags.ID == 0 {
			return nil, fmt.Errorf(`ID %q: want a number that "shoal connector set-aside" lists`, id)
		}
		list = append(list, flags)
	}
	return list, nil
}

func setAsideText(kept, dropped uint64) string {
	if dropped == 0 {
		return fmt.Sprint(kept)
	}
	return fmt.Sprintf("%d; %d more were rejected and have been dropped", kept, dropped)
}
