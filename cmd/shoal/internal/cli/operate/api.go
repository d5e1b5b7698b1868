// Package operate has the commands for operators, such as cluster status, health, backup and connector. They inspect
// and change a running cluster over the HTTP API of any of its nodes, so they work from any machine. They share the
// types of package api/types with the server, and do not import the server itself.
package operate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
)

const (
	// requestTimeout is more than a node needs to find the directory's leader.
	requestTimeout = 20 * time.Second
	maxAnswerBytes = 16 << 20
)

// apiClient is a client of the HTTP API. It can use any node of the cluster.
type apiClient struct {
	apiLocation
	cmd          *cobra.Command // the command that uses the client
	pollInterval time.Duration  // between two checks of --wait
	client       *http.Client   // trusts ca; nil until it is needed
	chosen       string         // the node in use, if addr is a list; see chooseNode
	retryUntil   time.Time      // see getWithRetries
}

// apiFlags adds the flags that select the node.
func apiFlags(cmd *cobra.Command) *apiClient {
	a := &apiClient{apiLocation: locationFromEnv(os.Getenv), cmd: cmd, pollInterval: waitInterval}
	flags := cmd.Flags()
	flags.StringVar(&a.addr, "http-addr", a.addr, "HTTP address of any node, or several with commas; https://host:port with TLS (SHOAL_API_ADDR)")
	flags.StringVar(&a.ca, "ca", a.ca, "use TLS; PEM file with the CAs that may have signed the node's certificate (SHOAL_API_CA)")
	flags.StringVar(&a.tokenFile, "http-token-file", a.tokenFile, "file with the token of the HTTP API, if the node requires one (SHOAL_API_TOKEN_FILE)")
	return a
}

// target returns the URL of the API and an HTTP client for it.
func (a *apiClient) target() (base string, client *http.Client, err error) {
	scheme := "http://"
	if a.ca != "" {
		scheme = "https://"
	}
	if strings.Contains(a.addr, "://") && a.addrName() == "SHOAL_HTTP_ADDR" {
		return "", nil, cli.Usage(fmt.Errorf("SHOAL_HTTP_ADDR %q: want host:port, the address at which a node listens; to choose the node that commands ask, set SHOAL_API_ADDR", a.addr))
	}
	if base = strings.TrimSuffix(cmp.Or(a.chosen, a.addr), "/"); !strings.Contains(base, "://") {
		if _, port, err := net.SplitHostPort(base); err != nil || port == "" {
			return "", nil, a.addrError()
		}
		base = scheme + base
	}
	if scheme, addr, _ := strings.Cut(base, "://"); strings.Contains(addr, ":") {
		base = scheme + "://" + dialAddr(addr) // people give commands the address that they gave to serve
	}
	if a.ca == "" || a.client != nil {
		return base, cmp.Or(a.client, http.DefaultClient), nil
	}
	if !strings.HasPrefix(base, "https://") {
		return "", nil, cli.Usage(fmt.Errorf("--ca is for https, and %s says %s", a.addrName(), a.addr))
	}
	roots, err := cli.Authorities("--ca", a.ca)
	if err != nil {
		return "", nil, err
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig = &tls.Config{RootCAs: roots}
	a.client = &http.Client{Transport: t}
	return base, a.client, nil
}

func (a *apiClient) addrError() error {
	return cli.Usage(fmt.Errorf("%s %q: want host:port, or https://host:port", a.addrName(), a.addr))
}

// addrName returns the flag or variable that has the address.
func (a *apiClient) addrName() string {
	if a.cmd.Flags().Changed("http-addr") {
		return "--http-addr"
	}
	return a.addrVariable
}

// call sends a request and decodes the answer into answer. what describes the request in
// errors.
func (a *apiClient) call(parent context.Context, what, method, path string, body, answer any) error {
	ctx, cancel := context.WithTimeout(parent, requestTimeout)
	defer cancel()
	return a.callWithoutTimeout(ctx, what, method, path, body, answer)
}

// callWithoutTimeout is like call, but the request may take as long as ctx allows.
func (a *apiClient) callWithoutTimeout(ctx context.Context, what, method, path string, body, answer any) error {
	resp, err := a.send(ctx, what, method, path, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return unreachableError{fmt.Errorf("%s: the answer of %s was cut short: %w", what, resp.Request.URL.Host, err)}
	}
	if err := json.Unmarshal(text, answer); err != nil {
		return fmt.Errorf("%s: read answer of %s: %w", what, resp.Request.URL.Host, err)
	}
	return nil
}

// send sends a request. It returns an error unless the status is 200; else the caller must close
// the body.
func (a *apiClient) send(ctx context.Context, what, method, path string, body any) (*http.Response, error) {
	var err error
	if method == http.MethodGet {
		_, err = a.chooseNode(ctx)
	} else {
		err = a.awaitNode(ctx)
	}
	if err != nil {
		return nil, err
	}
	base, client, err := a.target()
	if err != nil {
		return nil, err
	}
	_, addr, _ := strings.Cut(base, "://")
	var in io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		in = bytes.NewReader(b)
	}
	if path, err = a.inTenant(path); err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, method, base+path, in)
	if err != nil {
		return nil, a.addrError()
	}
	token, err := types.ReadToken(a.tokenFile)
	if err != nil {
		return nil, err
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := dial.HTTP(ctx, client).Do(r)
	if errors.Is(ctx.Err(), context.Canceled) && method != http.MethodGet {
		return nil, fmt.Errorf("%s: interrupted before the answer; the request may still have been carried out", what)
	}
	if err != nil {
		if a.chosen != "" {
			a.chosen = "" // a command that goes on, such as top, then asks another node
		}
		return nil, unreachableError{fmt.Errorf("%s: no answer from %s: %w (--http-addr names a node to ask)", what, addr, explainHTTPError(err))}
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return nil, unreachableError{fmt.Errorf("%s: the answer of %s was cut short: %w", what, addr, err)}
	}
	switch resp.StatusCode {
	case http.StatusBadRequest, http.StatusNotFound, http.StatusConflict: // the body has the reason
		if strings.Contains(string(text), "HTTP request to an HTTPS server") {
			return nil, fmt.Errorf("%s: %s requires TLS: write https:// in --http-addr, and give the node's CA with --ca", what, addr)
		}
		if strings.Contains(string(text), "MQTT over WebSocket") {
			return nil, fmt.Errorf("%s: %s is a listener for MQTT over WebSocket: give the node's http-addr with --http-addr", what, addr)
		}
		if resp.StatusCode == http.StatusBadRequest {
			return nil, cli.Usage(errors.New(a.inFlagTerms(problemDetail(text))))
		}
		if detail := problemDetail(text); strings.HasPrefix(detail, "the API has no ") || detail == "404 page not found" {
			return nil, fmt.Errorf("%s: the node at %s is older than this command: upgrade it (%s)", what, addr, detail)
		}
		if resp.StatusCode == http.StatusNotFound {
			return nil, notFoundError{errors.New(problemDetail(text))}
		}
		return nil, errors.New(problemDetail(text))
	default:
		err := fmt.Errorf("%s: %s answers %s: %s", what, addr, resp.Status, problemDetail(text))
		if resp.StatusCode == http.StatusUnauthorized {
			err = fmt.Errorf("%w; --http-token-file names the file with the token", err)
		}
		if resp.StatusCode >= http.StatusInternalServerError { // it may work later
			return nil, unreachableError{err}
		}
		return nil, err
	}
}

// getWithRetries is send for a GET. Until retryUntil, it tries again if no node answers, or none can at the moment.
func (a *apiClient) getWithRetries(ctx context.Context, what, path string) (*http.Response, error) {
	for isFirst := true; ; isFirst = false {
		resp, err := a.send(ctx, what, http.MethodGet, path, nil)
		if !errors.As(err, new(unreachableError)) || !time.Now().Before(a.retryUntil) {
			return resp, err
		}
		if isFirst {
			a.cmd.PrintErrln("trying again:", cli.Plain(err))
		}
		select {
		case <-time.After(a.pollInterval):
			a.chosen = ""
		case <-ctx.Done():
			return nil, err
		}
	}
}

// problemDetail returns the message in the body of an error. A proxy may send it as plain text.
func problemDetail(body []byte) string {
	var p types.Problem
	if json.Unmarshal(body, &p) == nil && p.Detail != "" {
		return p.Detail
	}
	return strings.TrimSpace(string(body))
}

// inFlagTerms rewrites the API's error about a value in the terms of the command line. The error
// begins with the name of a parameter, such as older_than. inFlagTerms replaces that name by the
// command's flag, --older-than, or by its argument.
func (a *apiClient) inFlagTerms(detail string) string {
	end := strings.IndexAny(detail, " :")
	if end < 0 {
		return detail
	}
	parameter, rest := detail[:end], detail[end:]
	if f := a.cmd.Flags().Lookup(strings.ReplaceAll(parameter, "_", "-")); f != nil {
		return "--" + f.Name + rest
	}
	for _, arg := range strings.Fields(a.cmd.Use)[1:] {
		if arg = strings.Trim(arg, "[]"); strings.EqualFold(arg, parameter) {
			return arg + rest
		}
	}
	return detail
}

// unreachableError is the error if a node does not answer, or cannot at the moment. Another node
// may answer, or the same one later.
type unreachableError struct{ error }

// notFoundError means that the cluster lacks what a request names.
type notFoundError struct{ error }

// explainHTTPError removes the method and URL that http.Client adds to an error, because our errors
// name the request themselves. It adds what the user can do.
func explainHTTPError(err error) error {
	var of *url.Error
	if errors.As(err, &of) {
		err = of.Err
	}
	switch {
	case errors.Is(err, io.EOF), dial.IsReset(err):
		return errors.New("it has closed the connection; has it stopped, or is that its port for MQTT?")
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w; give the CA of the node with --ca", err)
	}
	return err
}

func (a *apiClient) status(ctx context.Context) (*report.Status, error) {
	s := new(report.Status)
	return s, a.call(ctx, "ask for status", http.MethodGet, "/api/v1/status", nil, s)
}

func (a *apiClient) overview(ctx context.Context) (*report.Overview, error) {
	o := new(report.Overview)
	return o, a.call(ctx, "ask for the cluster", http.MethodGet, "/api/v1/cluster", nil, o)
}

func (a *apiClient) operate(ctx context.Context, command string, o types.Operation) (text string, err error) {
	var done types.Operated
	err = a.call(ctx, command, http.MethodPost, "/api/v1/cluster/"+command, o, &done)
	return done.Text, err
}

// apiCommand makes a command that prints an answer of the API.
func apiCommand[T any](use, short string, ask func(*apiClient, context.Context) (T, error), write func(io.Writer, T) error) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs}
	a := apiFlags(cmd)
	output, watch := cli.OutputFlag(cmd, "table"), cli.WatchFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return watch.Run(cmd, func(ctx context.Context, out io.Writer) error {
			answer, err := ask(a, ctx)
			if err != nil {
				return err
			}
			return output.Write(out, answer, func(w io.Writer) error { return write(w, answer) })
		})
	}
	return cmd
}

// Commands returns the commands of this package.
// ofCluster are further subcommands of shoal cluster.
func Commands(ofCluster ...*cobra.Command) []*cobra.Command {
	return withTenantFlag([]*cobra.Command{clusterCommand(ofCluster...), clientCommand(), sessionCommand(), queueCommand(), subscriptionCommand(), retainedCommand(), eraseCommand(), banCommand(), ruleCommand(), tenantCommand(), historyCommand(), readingsCommand(), connectorCommand(), explainCommand(), healthCommand(), topCommand(), traceCommand(), backupCommand(), restoreCommand(), applyCommand(), exportCommand()})
}

// downNodes returns the nodes that are not up. The answers of the other nodes lack what only these
// nodes know.
func (a *apiClient) downNodes(ctx context.Context) (nodes []string) {
	o, err := a.overview(ctx)
	if err != nil {
		return nil // the command has its answer, and can do without this note
	}
	for _, m := range o.Members {
		if m.State != "up" {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
