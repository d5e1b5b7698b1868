package nodecmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/mosquitto"
)

func fromMosquittoCommand() *cobra.Command {
	var strict bool
	cmd := &cobra.Command{
		Use:   "from-mosquitto FILE",
		Short: "Convert a mosquitto.conf into a configuration file for Shoal",
		Long: `Convert a mosquitto.conf into a configuration file for Shoal, and print it.

Files of passwords, ACL rules and certificates stay where they are: Shoal reads
the same formats. Standard error and the comments of the new file say first what
blocks the migration, such as a plugin that authenticates, and then what else is
different. A listener that would let clients do more than before stays closed.

  shoal config from-mosquitto --strict /etc/mosquitto/mosquitto.conf >shoal.yaml
  shoal serve --config=shoal.yaml`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := mosquitto.Convert(args[0])
			if err != nil {
				return cli.Usage(err)
			}
			printFindings(cmd.ErrOrStderr(), r)
			if _, err := cmd.OutOrStdout().Write(r.YAML); err != nil {
				return err
			}
			if strict && len(r.Blockers) > 0 {
				return cli.Silent(cli.ExitNo)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with code 3 if something blocks the migration; the file is still printed")
	return cmd
}

// printFindings prints the blockers, the notes, and whether clients can move.
func printFindings(w io.Writer, r *mosquitto.Result) {
	for _, text := range r.Blockers {
		fmt.Fprintf(w, "BLOCKER: %s\n\n", text)
	}
	for _, text := range r.Notes {
		fmt.Fprintf(w, "note: %s\n", text)
	}
	switch n := len(r.Blockers); n {
	case 0:
	case 1:
		fmt.Fprintln(w, "\nNOT READY: resolve the blocker above before clients move.")
	default:
		fmt.Fprintf(w, "\nNOT READY: resolve the %d blockers above before clients move.\n", n)
	}
}
