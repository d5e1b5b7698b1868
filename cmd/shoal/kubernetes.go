package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cluster/trust"
)

// certificatesLast is how long the chart's certificates are valid. The job of each upgrade
// renews those that are past half of this time.
const certificatesLast = 3 * 365 * 24 * time.Hour

// kubernetesSecretsCommand is run by the chart's job before an install and an upgrade. It
// creates what is missing, and renews old certificates. A chart template would create new
// secrets each time it is rendered.
func kubernetesSecretsCommand() *cobra.Command {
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
		k, err := inCluster()
		if err != nil {
			return err
		}
		nodes.Name, clients.Name = "tls", "tls"
		for _, s := range []struct {
			name string
			fill func(dir string) error
		}{
			{nodesSecret, func(dir string) error { return certify(dir, nodes, trust.Create) }},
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

// certify calls create to make a certificate, unless there is one that serves and is valid for
// at least half of certificatesLast.
func certify(dir string, w trust.Wanted, create func(string, []trust.Wanted, time.Duration) ([]string, error)) error {
	if w.Serves(dir, certificatesLast/2) {
		return nil
	}
	_, err := create(dir, []trust.Wanted{w}, certificatesLast)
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

// kubernetes is a client of the API server for use inside a pod.
type kubernetes struct {
	base      string // the server's URL
	namespace string // the pod's
	token     string
	client    *http.Client
}

// path returns the path of an object of the core API, or of all of its kind if name is "".
func (k *kubernetes) path(resource, name string) string {
	return strings.TrimSuffix("/api/v1/namespaces/"+k.namespace+"/"+resource+"/"+name, "/")
}

const serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount/"

func inCluster() (*kubernetes, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("this runs in a pod only: KUBERNETES_SERVICE_HOST is not set")
	}
	var files [3]string
	for i, name := range []string{"token", "namespace", "ca.crt"} {
		b, err := os.ReadFile(serviceAccount + name)
		if err != nil {
			return nil, fmt.Errorf("read the pod's service account: %w", err)
		}
		files[i] = strings.TrimSpace(string(b))
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(files[2]))
	return &kubernetes{
		base:      "https://" + net.JoinHostPort(host, port),
		namespace: files[1],
		token:     files[0],
		client:    &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// secret contains the fields of a Kubernetes Secret that we use. Data is base64 in JSON.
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

// call sends in as JSON and decodes the answer into out; both may be nil. If the status is
// not 2xx, the error contains the API server's message.
func (k *kubernetes) call(ctx context.Context, method, path string, in, out any) (code int, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return 0, err
	}
	r, err := http.NewRequestWithContext(ctx, method, k.base+path, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	r.Header.Set("Authorization", "Bearer "+k.token)
	r.Header.Set("Content-Type", "application/json")
	answer, err := k.client.Do(r)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, 4<<20))
	if err != nil {
		return 0, err
	}
	if answer.StatusCode/100 != 2 {
		var status struct{ Message string }
		_ = json.Unmarshal(text, &status) // the answer may contain no status
		return answer.StatusCode, fmt.Errorf("%s: %s", answer.Status, status.Message)
	}
	if out == nil {
		return answer.StatusCode, nil
	}
	return answer.StatusCode, json.Unmarshal(text, out)
}
