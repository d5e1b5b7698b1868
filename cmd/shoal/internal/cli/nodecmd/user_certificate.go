package nodecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func userCertificateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "certificate USER...", Short: "Issue certificates with which users of the cluster log in", Args: cobra.MinimumNArgs(1),
		Long: `Issue certificates with which users of the cluster log in.

The command writes USER.crt and USER.key into the current directory, and asks no node.
It signs with users-ca.key in --dir, and creates that CA the first time. Nodes trust the
CA only for clients, so no such certificate can pass for a node's.

A certificate lasts as long as the CA, which is ten years. A new one does not end the
earlier ones. To refuse those, run "shoal user set USER --certificate USER.crt".`,
	}
	dir := cmd.Flags().String("dir", "shoal-cluster", "directory from shoal init, or another private one, that keeps the CA of users")
	cmd.RunE = func(cmd *cobra.Command, users []string) error {
		d := clusterDir(*dir)
		if err := d.checkCertificates(users); err != nil {
			return cli.Usage(err)
		}
		plan, err := d.readPlan()
		if err != nil {
			return err
		}
		ca, err := trust.OpenUsersCA(d.path(), keyTypes[plan.KeyType])
		if err != nil {
			return err
		}
		if ca.IsNew {
			fmt.Fprintf(cmd.ErrOrStderr(), "note: %s is new. Give each node a copy and these keys, and restart it:\n\n%s\n", d.path(trust.UsersCAFile), certificateKeys)
		}
		for _, user := range users {
			cert, key, err := ca.Issue(user)
			if err == nil {
				err = clusterDir(".").write(user+".key", string(key), 0o600)
			}
			if err == nil {
				err = clusterDir(".").write(user+".crt", string(cert), 0o644)
			}
			if err != nil {
				return fmt.Errorf("user %q: %w", user, err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s.crt and %[1]s.key, valid until %s\n", user, ca.End().Format(time.DateOnly))
		}
		return nil
	}
	return cmd
}

// certificateKeys make a node accept the certificates.
const certificateKeys = `    tls-client-ca: ` + trust.UsersCAFile + `
    tls-client-cert: request
    authentication:
    - cluster: {certificate: cn}
`

// checkCertificates finds what would stop the command half-way, or make it destroy a key.
func (d clusterDir) checkCertificates(users []string) error {
	if d == "" {
		return errors.New("--dir is empty: name a directory, or leave it out")
	}
	if _, err := os.Stat(d.path()); err != nil { // a new CA in the wrong place would sign what no node accepts
		return fmt.Errorf("--dir: %w; name the directory from shoal init, or create an empty one", err)
	}
	seen := map[string]bool{}
	for _, user := range users {
		switch {
		case user == "" || strings.TrimSpace(user) != user || strings.ContainsFunc(user, unicode.IsControl):
			return fmt.Errorf("USER %q: want the name of a user", user)
		case strings.ContainsAny(user, `/\`) || !filepath.IsLocal(user+".crt") || user+".crt" == trust.UsersCAFile:
			return fmt.Errorf("USER %q: cannot be the name of its files; give the user another name", user)
		case seen[user]:
			return fmt.Errorf("USER %q is given twice", user)
		}
		seen[user] = true
		for _, name := range []string{user + ".crt", user + ".key"} {
			if clusterDir(".").has(name) {
				return fmt.Errorf("%s exists: move it away to get a new certificate", name)
			}
		}
	}
	return nil
}
