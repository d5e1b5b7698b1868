package kube

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cluster/trust"
)

// fakeAPI keeps Secrets as Kubernetes does.
type fakeAPI struct {
	mu      sync.Mutex
	secrets map[string]secret
}

func (f *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Header.Get("Authorization") != "Bearer token" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	var s secret
	if r.Method != http.MethodGet {
		if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
	}
	name := path.Base(r.URL.Path)
	switch _, there := f.secrets[name]; {
	case r.Method == http.MethodPost:
		f.secrets[s.Metadata["name"].(string)] = s
		w.WriteHeader(http.StatusCreated)
	case !there:
		w.WriteHeader(http.StatusNotFound)
		_, _ = w.Write([]byte(`{"message": "not found"}`))
		return
	case r.Method == http.MethodPut:
		f.secrets[name] = s
	default:
		s = f.secrets[name]
	}
	_ = json.NewEncoder(w).Encode(s)
}

// TestKubernetesSecrets: what the chart's job makes is kept by the next one, and renewed
// only where it does not serve any more.
func TestKubernetesSecrets(t *testing.T) {
	api := &fakeAPI{secrets: map[string]secret{}}
	server := httptest.NewServer(api)
	defer server.Close()
	k := &kubernetes{base: server.URL, namespace: "default", token: "token", client: server.Client()}
	ensure := func(name, want string, fill func(string) error) map[string][]byte {
		t.Helper()
		done, err := k.ensure(context.Background(), name, fill)
		if err != nil || done != want {
			t.Fatalf("secret %s: %q, %v; want %q", name, done, err, want)
		}
		return api.secrets[name].Data
	}
	hosts := func(all ...string) func(string) error {
		return func(dir string) error { return nodeSecrets(dir, trust.Wanted{Name: "tls", Hosts: all}) }
	}
	nodes := ensure("nodes", "made", hosts("a-0", "a-1"))
	for _, name := range []string{"ca.crt", "ca.key", "gossip.key", "secrets.key", "tls.crt", "tls.key"} {
		if len(nodes[name]) == 0 {
			t.Errorf("secret nodes lacks %s", name)
		}
	}
	if again := ensure("nodes", "kept", hosts("a-0", "a-1")); !reflect.DeepEqual(again, nodes) {
		t.Error("what was kept is different")
	}
	more := ensure("nodes", "renewed", hosts("a-0", "a-1", "a-2"))
	if string(more["ca.crt"]) != string(nodes["ca.crt"]) || string(more["gossip.key"]) != string(nodes["gossip.key"]) || string(more["secrets.key"]) != string(nodes["secrets.key"]) {
		t.Error("a new node changed what all know each other by")
	}

	user := func(dir string) error { return firstUser(dir, "shoal") }
	made := ensure("users", "made", user)
	ensure("users", "kept", user)
	file := filepath.Join(t.TempDir(), "passwords")
	if err := os.WriteFile(file, made["passwords"], 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := auth.ReadUserFile(file, false)
	if err != nil || !f.Check("shoal", made["password"]) || string(made["username"]) != "shoal" {
		t.Errorf("the user cannot log in with what the secret says: %v", err)
	}
	k.token = "wrong"
	if _, err := k.ensure(context.Background(), "nodes", hosts("a-0")); err == nil {
		t.Error("a refusal of the API server is no error")
	}
}

// Some TLS libraries look for an address only among the DNS names.
func TestAddressesAreNamesToo(t *testing.T) {
	dir := t.TempDir()
	must(certify(dir, trust.Wanted{Name: "tls", Hosts: []string{"192.0.2.1", "2001:DB8::1", "mq.example.org"}}, trust.Certify))
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	must(err)
	if c := pair.Leaf; !slices.Equal(c.DNSNames, []string{"mq.example.org", "192.0.2.1", "2001:db8::1"}) || len(c.IPAddresses) != 2 {
		t.Errorf("names %q, addresses %v", c.DNSNames, c.IPAddresses)
	}
}
