package kube

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

const (
	// kubernetesTimeout is for one request. A network that is not ready may drop packets, and a new connection gets through sooner.
	kubernetesTimeout = 10 * time.Second
	kubernetesPause   = time.Second
)

// kubernetes is a client of the API server for use inside a pod. One goroutine uses it.
type kubernetes struct {
	base      string // the server's URL
	namespace string // the pod's
	token     string
	client    *http.Client

	// Until deadline, a request is repeated if its error may pass. out is told of that.
	deadline time.Time
	out      io.Writer
	// wasAdmitted: the server has accepted the token and its rights once.
	wasAdmitted bool
}

// path returns the path of an object of the core API, or of all of its kind if name is "".
func (k *kubernetes) path(resource, name string) string {
	return strings.TrimSuffix("/api/v1/namespaces/"+k.namespace+"/"+resource+"/"+name, "/")
}

// serviceAccount is a variable for tests.
var serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount/"

// inCluster returns a client that retries until the deadline.
func inCluster(deadline time.Time, out io.Writer) (*kubernetes, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("this command works only in a pod: KUBERNETES_SERVICE_HOST is not set")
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
		client:    &http.Client{Timeout: kubernetesTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		deadline:  deadline,
		out:       out,
	}, nil
}

// call sends in as JSON and decodes the answer into out; both may be nil. If the status is
// not 2xx, the error contains the API server's message. code is 0 if there was no answer.
//
// A write may be repeated too: Kubernetes answers the second one with a conflict.
func (k *kubernetes) call(ctx context.Context, method, path string, in, out any) (code int, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return 0, err
	}
	for isFirst := true; ; isFirst = false {
		code, err = k.callOnce(ctx, method, path, body, out)
		k.wasAdmitted = k.wasAdmitted || code/100 == 2 || code == http.StatusNotFound
		if err == nil || !k.mayPass(code, err) || time.Until(k.deadline) < kubernetesPause {
			return code, err
		}
		if isFirst {
			fmt.Fprintln(k.out, "waiting for the API server of Kubernetes:", err)
		}
		select {
		case <-time.After(kubernetesPause):
		case <-ctx.Done():
			return code, err
		}
	}
}

// mayPass reports whether the same request may succeed later.
func (k *kubernetes) mayPass(code int, err error) bool {
	switch code {
	case 0: // some network plugins refuse the first connections of a new pod
		return !errors.As(err, new(*tls.CertificateVerificationError))
	case http.StatusUnauthorized, http.StatusForbidden: // the job's rights are new, and a server may not know them yet
		return !k.wasAdmitted
	}
	return code == http.StatusRequestTimeout || code == http.StatusTooManyRequests || code >= http.StatusInternalServerError
}

func (k *kubernetes) callOnce(ctx context.Context, method, path string, body []byte, out any) (code int, err error) {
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
