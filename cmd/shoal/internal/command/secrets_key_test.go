package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestInitSharesTheSecretsKey: all nodes get the same key. In a folder without one, as from release 0.4.0, a new node gets none.
func TestInitSharesTheSecretsKey(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a")
	runInit(t, dir, "b")
	key := filesBelow(dir)[secretsKeyFile]
	must(os.Remove(filepath.Join(dir, secretsKeyFile)))
	runInit(t, dir, "c")
	files := filesBelow(dir)
	for node, want := range map[string]string{"a": key, "b": key, "c": ""} {
		isNamed := strings.Contains(files[node+"/shoal.yaml"], "\nsecrets-key-file: secrets.key\n")
		if got := files[node+"/"+secretsKeyFile]; len(key) < 32 || got != want || isNamed != (want != "") {
			t.Errorf("node %s has the key %q, want %q; its configuration names it: %t", node, got, want, isNamed)
		}
	}
	if out := runInit(t, dir, "--new-cluster d"); !strings.Contains(out, "--await-restore") || filesBelow(dir)["d/"+secretsKeyFile] != key {
		t.Errorf("a new cluster lacks the key of the lost nodes, or advice for its restore:\n%s", out)
	}
	must(os.Remove(filepath.Join(dir, secretsKeyFile)))
	must(os.Remove(filepath.Join(dir, "d", secretsKeyFile)))
	var notes strings.Builder
	must(clusterDir(dir).init([]string{"e"}, nil, "", true, io.Discard, &notes))
	if !strings.Contains(notes.String(), "secrets.key is new") || len(filesBelow(dir)["e/"+secretsKeyFile]) < 32 {
		t.Errorf("a new cluster gets no key, or no warning that it is another one:\n%s", &notes)
	}
}
