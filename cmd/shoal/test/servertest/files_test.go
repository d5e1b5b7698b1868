package servertest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFilesKeepsRandomText(t *testing.T) {
	const pem = "-----BEGIN CERTIFICATE-----\nDIR/aDIRb\n"
	dir := t.TempDir()
	WriteFiles(t, dir, map[string]string{"pem": pem, "yaml": "file: DIR/a\nhash: xDIR/yDIR\n"})
	for name, want := range map[string]string{"pem": pem, "yaml": "file: " + dir + "/a\nhash: xDIR/yDIR\n"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
