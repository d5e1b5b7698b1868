package command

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
		client:    &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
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
