package console

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestAssetsAreCurrent compares the sources with those from which the assets were built.
func TestAssetsAreCurrent(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("web/src/*")
	if err != nil {
		t.Fatal(err)
	}
	files = append(files, "web/build.mjs", "web/package.json", "web/package-lock.json")
	slices.Sort(files)
	hash := sha256.New()
	for _, file := range files {
		body, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(hash, "%s\n%s", strings.TrimPrefix(file, "web/"), body)
	}
	want, err := os.ReadFile("sources.sha256")
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x\n", hash.Sum(nil)); got != string(want) {
		t.Error("the assets are not built from the present sources: run make console")
	}
}

func TestHandler(t *testing.T) {
	t.Parallel()
	h := Handler()
	ask := func(path, etag string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, "http://node-a:18083"+path, nil)
		r.Header.Set("If-None-Match", etag)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
	for path, kind := range map[string]string{
		"/console/": "text/html", "/console/console.js": "text/javascript", "/console/console.css": "text/css", "/console/icon.svg": "image/svg+xml",
	} {
		w := ask(path, "")
		if w.Code != http.StatusOK || !strings.HasPrefix(w.Header().Get("Content-Type"), kind) || w.Body.Len() == 0 {
			t.Errorf("%s: %d %s, %d bytes; want 200 %s", path, w.Code, w.Header().Get("Content-Type"), w.Body.Len(), kind)
		}
		if again := ask(path, w.Header().Get("ETag")); again.Code != http.StatusNotModified {
			t.Errorf("%s with its ETag: %d; want 304", path, again.Code)
		}
	}
	for _, path := range []string{"/console/index.html", "/console/nothing", "/console/../console.go"} {
		if w := ask(path, ""); w.Code != http.StatusNotFound {
			t.Errorf("%s: %d; want 404", path, w.Code)
		}
	}
}

// TestPolicy: the pages may load and ask only the node itself, whatever host the request names.
func TestPolicy(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodGet, Path, nil)
	r.Host = "x; script-src *"
	w := httptest.NewRecorder()
	Handler().ServeHTTP(w, r)
	got := w.Header().Get("Content-Security-Policy")
	if !strings.HasPrefix(got, "default-src 'none';") {
		t.Errorf("the policy %q allows something by default", got)
	}
	for directive := range strings.SplitSeq(got, "; ") {
		if _, sources, _ := strings.Cut(directive, " "); sources != "'self'" && sources != "'none'" {
			t.Errorf("the policy has %q", directive)
		}
	}
}
