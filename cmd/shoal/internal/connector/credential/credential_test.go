//test:package serial

package credential

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	var disk *Stored
	for _, tc := range []struct {
		read                func(string) (string, error)
		file, want, wantErr string
	}{
		{disk.ReadSecret, "hunter2", "hunter2", ""},
		{disk.ReadSecret, "\ufeffhunter2 \r\n\r\n", "hunter2", ""},
		{disk.ReadSecret, "\xff\xfep\x00w\x00\r\x00\n\x00", "pw", ""},
		{disk.ReadSecret, "#hunter2\n", "#hunter2", ""},
		{disk.ReadSecret, "A=\"a b\"\n", `A="a b"`, ""},
		{disk.ReadSecret, "# of the plant\nhunter2\n", "hunter2", ""},
		{disk.ReadSecret, " \n", "", "is empty"},
		{disk.ReadSecret, "user\nhunter2\n", "", "has 2 lines"},
		{disk.ReadURL, "export DATABASE_URL=\"postgres://a/b?c=d\"\n", "postgres://a/b?c=d", ""},
		{disk.ReadURL, "host=a user=b\n", "host=a user=b", ""},
	} {
		if err := os.WriteFile(path, []byte(tc.file), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := tc.read(path)
		if got != tc.want || (err != nil) != (tc.wantErr != "") ||
			err != nil && (!strings.Contains(err.Error(), tc.wantErr) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%q: %q, %v; want %q, %q", tc.file, got, err, tc.want, tc.wantErr)
		}
	}
}
