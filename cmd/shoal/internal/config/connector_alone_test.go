package config

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretComesFromAFileOrAVariable(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "password"), "\ufefffrom the file\r\n")
	getenv := func(name string) (string, bool) {
		text, isSet := map[string]string{"SET": "from the variable", "EMPTY": "", "LATIN": "caf\xe9"}[name]
		return text, isSet
	}
	const kept = "what the cluster has"
	for source, want := range map[string]string{
		"password":              "from the file\n",
		"env:SET":               "from the variable",
		"env:SET or (stored)":   "from the variable",
		"env:UNSET or (stored)": kept,
		"env:EMPTY or (stored)": kept,
		"(stored)":              kept,
		"env:UNSET":             "password-file: the variable UNSET is not set",
		"env:EMPTY":             "password-file: the variable EMPTY is not set, or empty",
		"env:${SET}":            "password-file: want the name of a variable",
		"env:LATIN":             "password-file: the variable LATIN: ",
		"missing":               "password-file: ",
	} {
		files := map[string]string{}
		err := FileKey{"password-file", &source}.Load(files, dir, getenv)
		got, isGiven := files["password-file"]
		if !isGiven {
			got = kept
		}
		if err != nil && !strings.HasPrefix(err.Error(), want) || err == nil && (got != want || source != StoredFile) {
			t.Errorf("%s: got %q, %v; want %q", source, got, err, want)
		}
	}
}
