package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
)

// userCommand manages a password file.
func userCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "user",
		Short: "Manage the users of a password file",
		Long: `Manage the users of a password file. "shoal serve --password-file" reads it.

The file has Mosquitto's format: one line user:hash for each user. Hashes from
mosquitto_passwd work here, and Mosquitto can read hashes made with --hash pbkdf2.
A running node reads a changed file again within seconds, and disconnects the
clients of users who were removed or have a new password.

The commands ask for a new password twice; with --stdin they read the password from
the first line of standard input.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Usage(errors.New("want add, passwd, remove, list or check"))
		},
	}
	var file string
	cmd.PersistentFlags().StringVarP(&file, "file", "f", "", "the password file")
	cmd.PersistentPreRunE = func(sub *cobra.Command, _ []string) error {
		if file == "" && sub != cmd {
			return cli.Usage(errors.New("--file is missing: want the path of the password file"))
		}
		return nil
	}
	cmd.AddCommand(
		setUserCommand("add", "Add a user; create the file if it does not exist", &file, false),
		setUserCommand("passwd", "Change a user's password", &file, true),
		removeUserCommand(&file), listUsersCommand(&file), checkUserCommand(&file),
	)
	return cmd
}

func setUserCommand(name, short string, file *string, mustExist bool) *cobra.Command {
	var stdin bool
	var kind string
	cmd := &cobra.Command{Use: name + " USER", Short: short, Args: cobra.ExactArgs(1)}
	cmd.Flags().BoolVar(&stdin, "stdin", false, "read the password from the standard input")
	cmd.Flags().StringVar(&kind, "hash", auth.HashNames()[0], "hash algorithm: "+strings.Join(auth.HashNames(), ", ")+"; Mosquitto before 2.1 reads pbkdf2 only")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		check := func(f *auth.UserFile) error {
			switch {
			case f.Has(args[0]) == mustExist:
				return nil
			case mustExist:
				return fmt.Errorf("no user %q in %s; add the user with shoal user add", args[0], *file)
			}
			return fmt.Errorf("user %q already exists in %s; change the password with shoal user passwd", args[0], *file)
		}
		f, err := auth.ReadUserFile(*file, !mustExist)
		if err == nil {
			err = check(f)
		}
		if err != nil {
			return err
		}
		password, err := askPassword(cmd.InOrStdin(), cmd.ErrOrStderr(), stdin, true)
		if err != nil {
			return err
		}
		hash, err := auth.NewHash(kind, password)
		if err != nil {
			return cli.Usage(err)
		}
		return auth.EditUserFile(*file, !mustExist, func(f *auth.UserFile) error { // others may have changed it meanwhile
			if err := check(f); err != nil {
				return err
			}
			if err := f.Set(args[0], hash); err != nil {
				return cli.Usage(err)
			}
			return nil
		})
	}
	return cmd
}

func removeUserCommand(file *string) *cobra.Command {
	return &cobra.Command{
		Use: "remove USER", Short: "Remove a user", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return auth.EditUserFile(*file, false, func(f *auth.UserFile) error {
				if !f.Remove(args[0]) {
					return fmt.Errorf("no user %q in %s", args[0], *file)
				}
				return nil
			})
		},
	}
}

func listUsersCommand(file *string) *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the users", Args: cobra.NoArgs}
	form := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		f, err := auth.ReadUserFile(*file, false)
		if err != nil {
			return err
		}
		users := f.Users()
		return form.Write(cmd.OutOrStdout(), users, func(out io.Writer) error {
			w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "USER\tHASH")
			for _, u := range users {
				fmt.Fprintf(w, "%s\t%s\n", u.Name, u.Hash)
			}
			return w.Flush()
		})
	}
	return cmd
}

func checkUserCommand(file *string) *cobra.Command {
	var stdin bool
	cmd := &cobra.Command{
		Use: "check USER", Short: "Check a user's password; the exit code is 1 if it is wrong", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := auth.ReadUserFile(*file, false)
			if err != nil {
				return err
			}
			password, err := askPassword(cmd.InOrStdin(), cmd.ErrOrStderr(), stdin, false)
			if err != nil {
				return err
			}
			if !f.Check(args[0], password) {
				return errors.New("unknown user or wrong password")
			}
			fmt.Fprintln(cmd.OutOrStdout(), "right")
			return nil
		},
	}
	cmd.Flags().BoolVar(&stdin, "stdin", false, "read the password from the standard input")
	return cmd
}

// askPassword reads a password. A terminal does not show it. If twice is set, the user must
// type it twice.
func askPassword(in io.Reader, prompt io.Writer, stdin, twice bool) ([]byte, error) {
	if stdin {
		line, err := bufio.NewReader(in).ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("read password: %w", err)
		}
		return bytes.TrimRight(bytes.TrimPrefix(line, []byte("\ufeff")), "\r\n"), nil // PowerShell may send a byte order mark
	}
	terminal, ok := in.(*os.File)
	if !ok || !term.IsTerminal(int(terminal.Fd())) {
		return nil, cli.Usage(errors.New("cannot ask for the password without a terminal; pass it with --stdin"))
	}
	ask := func(text string) ([]byte, error) {
		fmt.Fprint(prompt, text)
		defer fmt.Fprintln(prompt)
		return term.ReadPassword(int(terminal.Fd()))
	}
	password, err := ask("Password: ")
	if err != nil || !twice {
		return password, err
	}
	again, err := ask("Again: ")
	if err == nil && !bytes.Equal(password, again) {
		err = errors.New("the passwords differ")
	}
	return password, err
}
