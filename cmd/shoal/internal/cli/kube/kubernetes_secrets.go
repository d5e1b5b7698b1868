package kube

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cluster/trust"
)

// certificateLifetime is how long the chart's certificates are valid. The job of each upgrade
// renews those that are past half of this time.
const certificateLifetime = 3 * 365 * 24 * time.Hour

// secretsRetryTime is how long one run waits for the API server. The job has no deadline: Kubernetes starts it again.
const secretsRetryTime = 2 * time.Minute

// SecretsCommand is run by the chart's job before an install and an upgrade. It
// creates what is missing, and renews old certificates. A chart template would create new
// secrets each time it is rendered.
func SecretsCommand() *cobra.Command {
	var nodes, clients trust.Wanted
	var nodesSecret, clientsSecret, usersSecret, user string
	cmd := &cobra.Command{
		Use: "kubernetes-secrets", Hidden: true, Args: cobra.NoArgs,
		Short: "Create the secrets that the chart needs, if they do not exist",
	}
	fs := cmd.Flags()
	fs.StringVar(&nodesSecret, "nodes", "", "name of the secret with the nodes' certificates and gossip key")
	fs.StringSliceVar(&nodes.Hosts, "node-hosts", nil, "host names of the nodes, for their certificates")
	fs.StringVar(&clientsSecret, "clients", "", "name of the secret with the certificate of the MQTT listeners")
	fs.StringSliceVar(&clients.Hosts, "client-hosts", nil, "host names at which clients reach the broker, for that certificate")
	fs.StringVar(&usersSecret, "users", "", "name of the secret with the first user and its password")
	fs.StringVar(&user, "user", "shoal", "name of the first user")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		k, err := inCluster(time.Now().Add(secretsRetryTime), cmd.OutOrStdout())
		if err != nil {
			return err
		}
		nodes.Name, clients.Name = "tls", "tls"
		for _, s := range []struct {
			name string
			fill func(dir string) error
		}{
			{nodesSecret, func(dir string) error { return nodeSecrets(dir, nodes) }},
			{clientsSecret, func(dir string) error { return certify(dir, clients, trust.Certify) }},
			{usersSecret, func(dir string) error { return firstUser(dir, user) }},
		} {
			if s.name == "" {
				continue
			}
			done, err := k.ensure(cmd.Context(), s.name, s.fill)
			if err != nil {
				return fmt.Errorf("secret %s: %w", s.name, err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "secret %s: %s\n", s.name, done)
		}
		return nil
	}
	return cmd
}

// nodeSecrets also adds the key for the secrets of connectors to a secret of release 0.4.0.
func nodeSecrets(dir string, w trust.Wanted) error {
	key := filepath.Join(dir, "secrets.key")
	if _, err := os.Stat(key); err != nil {
		if err := os.WriteFile(key, []byte(rand.Text()+rand.Text()+"\n"), 0o600); err != nil {
			return err
		}
	}
	return certify(dir, w, trust.Create)
}

// certify calls create to make a certificate, unless there is one that covers the hosts and is valid for
// at least half of certificateLifetime.
func certify(dir string, w trust.Wanted, create func(string, []trust.Wanted, time.Duration) ([]string, error)) error {
	if w.Serves(dir, certificateLifetime/2) {
		return nil
	}
	_, err := create(dir, []trust.Wanted{w}, certificateLifetime)
	return err
}

// firstUser creates a user with a random password. People read the password from the secret.
func firstUser(dir, name string) error {
	passwords := filepath.Join(dir, "passwords")
	if _, err := os.Stat(passwords); err == nil {
		return nil
	}
	f, err := auth.ReadUserFile(passwords, true)
	if err != nil {
		return err
	}
	password := rand.Text()
	hash, err := auth.NewHash(auth.HashNames()[0], []byte(password))
	if err != nil {
		return err
	}
	if err := f.Set(name, hash); err != nil {
		return err
	}
	return errors.Join(f.Write(),
		os.WriteFile(filepath.Join(dir, "username"), []byte(name), 0o600),
		os.WriteFile(filepath.Join(dir, "password"), []byte(password), 0o600))
}

// secret contains the fields of a Kubernetes Secret that the command uses. Data is base64 in JSON.
type secret struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Metadata   map[string]any    `json:"metadata"`
	Type       string            `json:"type,omitempty"`
	Data       map[string][]byte `json:"data"`
}

// ensure writes a secret's data as files into a directory, calls fill to check and change
// them, and stores the result. If two processes do this at once, one fails, and its job tries
// again.
func (k *kubernetes) ensure(ctx context.Context, name string, fill func(dir string) error) (done string, err error) {
	s := &secret{APIVersion: "v1", Kind: "Secret", Metadata: map[string]any{"name": name}, Type: "Opaque"}
	code, err := k.call(ctx, http.MethodGet, k.path("secrets", name), nil, s)
	if err != nil && code != http.StatusNotFound {
		return "", err
	}
	exists := err == nil
	dir, err := os.MkdirTemp("", "secret-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	for file, data := range s.Data {
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), data, 0o600); err != nil {
			return "", err
		}
	}
	if err := fill(dir); err != nil {
		return "", err
	}
	data, err := readAll(dir)
	switch {
	case err != nil:
		return "", err
	case reflect.DeepEqual(data, s.Data):
		return "kept", nil
	}
	s.Data = data
	if exists {
		_, err = k.call(ctx, http.MethodPut, k.path("secrets", name), s, nil)
		return "renewed", err
	}
	_, err = k.call(ctx, http.MethodPost, k.path("secrets", ""), s, nil)
	return "made", err
}

func readAll(dir string) (map[string][]byte, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	data := map[string][]byte{}
	for _, e := range entries {
		if data[e.Name()], err = os.ReadFile(filepath.Join(dir, e.Name())); err != nil {
			return nil, err
		}
	}
	return data, nil
}
