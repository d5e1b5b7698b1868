package nodecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// Completion replaces Cobra's own, which answers an unknown shell with its help and exit code 0.
func Completion() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "completion SHELL",
		Short: "Print the script that completes commands and flags in a shell",
		Long: `Print the script that completes commands and flags in a shell.

The .deb and .rpm packages install these scripts. Without them, add a line to
the file that your shell reads at its start:

  bash         eval "$(shoal completion bash)"    (needs bash-completion)
  zsh          source <(shoal completion zsh)     (after compinit)
  fish         shoal completion fish | source
  powershell   shoal completion powershell | Out-String | Invoke-Expression`,
		Args:      cobra.ExactArgs(1),
		ValidArgs: []string{"bash", "zsh", "fish", "powershell"},
	}
	plain := cmd.Flags().Bool("no-descriptions", false, "complete names without their descriptions")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		root, out := cmd.Root(), cmd.OutOrStdout()
		switch shell := args[0]; {
		case shell == "bash":
			return root.GenBashCompletionV2(out, !*plain)
		case shell == "fish":
			return root.GenFishCompletion(out, !*plain)
		case shell == "zsh" && *plain:
			return root.GenZshCompletionNoDesc(out)
		case shell == "zsh":
			return root.GenZshCompletion(out)
		case shell == "powershell" && *plain:
			return root.GenPowerShellCompletion(out)
		case shell == "powershell":
			return root.GenPowerShellCompletionWithDesc(out)
		}
		return cli.Usage(fmt.Errorf("no completion for %q: want bash, zsh, fish or powershell", args[0]))
	}
	return cmd
}
