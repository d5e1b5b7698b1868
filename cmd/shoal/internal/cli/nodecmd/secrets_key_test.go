package nodecmd

import (
	"io"
	"maps"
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
	files := filesBelow(dir)
	for _, folder := range []string{".", "a", "b"} {
		must(os.Remove(filepath.Join(dir, folder, secretsKeyFile)))
	}
	runInit(t, dir, "c")
	maps.Copy(files, filesBelow(dir))
	for node, want := range map[string]string{"a": key, "b": key, "c": ""} {
		isNamed := strings.Contains(files[node+"/shoal.yaml"], "\nsecrets-key-file: secrets.key\n")
		if got := files[node+"/"+secretsKeyFile]; len(key) < 32 || got != want || isNamed != (want != "") {
			t.Errorf("node %s has the key %q, want %q; its configuration names it: %t", node, got, want, isNamed)
		}
	}
	must(clusterDir(dir).write("b/"+secretsKeyFile, key, 0o600))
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

// TestInitSharesChangedSecretsKeys: whichever copy was changed, all nodes get all keys, and the newest comes first.
func TestInitSharesChangedSecretsKeys(t *testing.T) {
	lines := func(keys string) (text string) { // a digit stands for a key
		for _, digit := range keys {
			text += strings.Repeat(string(digit), 32) + "\n"
		}
		return text
	}
	for _, tc := range []struct{ own, a, b, want string }{
		{"21", "1", "1", "21"}, {"1", "21", "21", "21"}, {"1", "21", "321", "321"}, {"1", "32", "21", "321"},
		{"2", "1", "1", "21"}, {"1", "12", "1", "12"}, {"31", "21", "1", "321"}, {"2", "2", "2", "2"},
	} {
		for args, folders := range map[string]string{"c": ". a b c", "--new-cluster c": ". c", "--new-cluster a b": ". a b"} {
			dir := t.TempDir()
			runInit(t, dir, "a b")
			for folder, keys := range map[string]string{".": tc.own, "a": tc.a, "b": tc.b} {
				must(os.WriteFile(filepath.Join(dir, folder, secretsKeyFile), []byte(lines(keys)), 0o600))
			}
			runInit(t, dir, args)
			for folder := range strings.FieldsSeq(folders) {
				if got := filesBelow(filepath.Join(dir, folder))[secretsKeyFile]; got != lines(tc.want) {
					t.Errorf("%v, init %s: %s has %q", tc, args, folder, got)
				}
			}
		}
	}
}

// TestInitSpreadsNoDamagedSecretsKey: a node takes no key from a file with one bad line.
func TestInitSpreadsNoDamagedSecretsKey(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a b")
	must(clusterDir(dir).write("b/"+secretsKeyFile, "short\n", 0o600))
	before := filesBelow(dir)
	if _, err := initNotes(t, dir, "c"); err == nil || !strings.Contains(err.Error(), filepath.Join("b", secretsKeyFile)) || !maps.Equal(before, filesBelow(dir)) {
		t.Errorf("files have changed, or the error does not name the copy: %v", err)
	}
}
