package operate

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// passwordFlags say where a chosen password comes from.
type passwordFlags struct {
	stdin, ask bool
	kind       string
}

func addPasswordFlags(cmd *cobra.Command) *passwordFlags {
	f := new(passwordFlags)
	cmd.Flags().BoolVar(&f.stdin, "stdin", false, "read the password from the standard input")
	cmd.Flags().BoolVar(&f.ask, "ask", false, "ask for a password, instead of generating a secret")
	cmd.Flags().StringVar(&f.kind, "hash", auth.HashNames()[0], "hash algorithm: "+strings.Join(auth.HashNames(), ", ")+"; Mosquitto before 2.1 reads pbkdf2 only")
	return f
}

// hash reads the password and returns its hash, so that the password does not leave this machine. It
// returns "" if the cluster is to generate a secret. role returns that of the user.
func (f *passwordFlags) hash(cmd *cobra.Command, role func() (string, error)) (string, error) {
	if !f.stdin && !f.ask {
		if cmd.Flags().Changed("hash") {
			return "", cli.Usage(errors.New("--hash is for a password that you choose: add --ask or --stdin"))
		}
		return "", nil
	}
	password, err := cli.AskPassword(cmd.InOrStdin(), cmd.ErrOrStderr(), f.stdin, true)
	if err != nil {
		return "", err
	}
	has, err := role()
	if err != nil {
		return "", err
	}
	if err := users.CheckRolePassword(has, string(password)); err != nil {
		return "", cli.Usage(err)
	}
	hash, err := auth.NewHash(f.kind, password)
	return hash, cli.Usage(err)
}

func userPasswdCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "passwd USER", Short: "Give a user a new secret or password", Args: cobra.ExactArgs(1),
		Long: `Give a user a new generated secret, and print it. To choose a password yourself, use
--ask or --stdin. With --file, the command always takes a password.

The old secret stops working, and its connections end. To change it without a gap:

  shoal user passwd sensor-17 --keep    # both secrets work
  shoal user retire sensor-17           # when the device has the new one`,
	}
	a, output, password := apiFlags(cmd), cli.OutputFlag(cmd, "text"), addPasswordFlags(cmd)
	keep := cmd.Flags().Bool("keep", false, "keep the present secret too, until shoal user retire")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		hash, err := password.hash(cmd, func() (string, error) {
			u, err := a.user(cmd.Context(), args[0])
			return u.Role, err
		})
		if err != nil {
			return err
		}
		done := "has a new secret"
		if *keep {
			done += " beside the old one"
		}
		return a.changeUser(output, "/api/v1/user/secret", types.NewSecret{Name: args[0], Hash: hash, Keep: *keep}, done)
	}
	return cmd
}

func userRetireCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "retire USER", Short: "Remove the older of a user's two secrets, and end the connections that use it", Args: cobra.ExactArgs(1)}
	a, output := apiFlags(cmd), cli.OutputFlag(cmd, "text")
	id := cmd.Flags().Uint32("id", 0, "remove the secret with this number in shoal user show, also if it is the last one")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return a.changeUser(output, "/api/v1/user/secret/remove", types.SecretRemoval{Name: args[0], ID: *id}, "has one secret less")
	}
	return cmd
}
