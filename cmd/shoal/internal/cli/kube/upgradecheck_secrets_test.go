package kube

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

var ignoreSecretValue = regexp.MustCompile(`upgradeCheck\.ignoreSecret=([^\s,]+)`)

// TestFaultySecretLeavesAWay: it stops only an upgrade that changes pods, and the value in the refusal holds for that content alone.
//
//test:norace
func TestFaultySecretLeavesAWay(t *testing.T) {
	skiptest.Slow(t)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/shoal") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"metadata": {"labels": {"checksum/pods": "a"}}, "spec": {"replicas": 3, "template": {"spec": {"containers": [{"name": "shoal", "image": "old"}]}}}}`)
	}))
	defer api.Close()
	dir := t.TempDir()
	judge := func(u upgrade, acl string) error {
		must(os.WriteFile(filepath.Join(dir, "acl"), []byte(acl), 0o600))
		u.secrets = map[string]string{dir: "people"}
		return u.judgeSecrets(t.Context(), &kubernetes{base: api.URL, client: api.Client()}, []string{dir}, io.Discard)
	}
	if err := judge(upgrade{set: "shoal", checksum: "a", image: "old", replicas: 3}, "typo"); err != nil {
		t.Errorf("the pods stay: %v", err)
	}
	for _, u := range []upgrade{
		{set: "shoal", checksum: "b", image: "old", replicas: 3},
		{set: "shoal", checksum: "a", image: "new", replicas: 3},
		{set: "shoal", checksum: "a", image: "old", replicas: 5},
		{set: "shoal", isUnchecked: true, checksum: "b", image: "old", replicas: 3},
		{set: "not-installed", checksum: "a", image: "old", replicas: 3},
	} {
		value := ignoreSecretValue.FindStringSubmatch(fmt.Sprint(judge(u, "typo")))
		if value == nil {
			t.Fatalf("%+v: no refusal with a value", u)
		}
		u.ignoreSecret = value[1]
		if same, other := judge(u, "typo"), judge(u, "another typo"); same != nil || other == nil {
			t.Errorf("%+v: %v; with another content: %v", u, same, other)
		}
	}
}
