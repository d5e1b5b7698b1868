package nodecmd

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
)

// TestUser goes through the life of a password file.
func TestUser(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "passwords")
	user := func(stdin string, args ...string) (string, error) {
		root := rootCommand()
		var out bytes.Buffer
		root.SetOut(&out)
		root.SetErr(&out)
		root.SetIn(strings.NewReader(stdin))
		root.SetArgs(append([]string{"user", "--file", path}, args...))
		err := root.Execute()
		return out.String(), err
	}
	ok := func(stdin string, args ...string) string {
		t.Helper()
		out, err := user(stdin, args...)
		if err != nil {
			t.Fatalf("%v: %v", args, err)
		}
		return out
	}
	fails := func(want, stdin string, args ...string) {
		t.Helper()
		if out, err := user(stdin, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: want %q, got %v, %s", args, want, err, out)
		}
	}
	fails("no such file", "x\n", "passwd", "ann", "--stdin")
	fails("no such file", "", "list")
	ok("one\n", "add", "ann", "--stdin", "--hash", "pbkdf2")
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	data, err := os.ReadFile(path)
	if err != nil || !strings.HasPrefix(string(data), "ann:$7$") {
		t.Errorf("%s, %v", data, err)
	}
	if err := os.WriteFile(path, append([]byte("# who\n"), data...), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	ok("two", "add", "bob", "--stdin")
	fails("already exists", "x\n", "add", "bob", "--stdin")
	ok("right\n", "passwd", "bob", "--stdin", "--hash", "bcrypt")
	ok("one\n", "check", "ann", "--stdin")
	ok("right\n", "check", "bob", "--stdin")
	fails("wrong password", "two\n", "check", "bob", "--stdin")
	fails("wrong password", "two\n", "check", "eve", "--stdin")
	fails("--stdin", "", "add", "eve")
	fails("want 1 to", "\n", "add", "eve", "--stdin")
	fails("want one of", "x\n", "add", "eve", "--stdin", "--hash", "md5")
	fails("must not contain a colon", "x\n", "add", "e:ve", "--stdin")
	fails("must not contain a colon", "x\n", "add", "#eve", "--stdin")
	if out := ok("", "list"); !strings.Contains(out, "ann   pbkdf2\nbob   bcrypt\n") {
		t.Errorf("list:\n%s", out)
	}
	if out := ok("", "list", "-o", "json"); !strings.Contains(out, `"name": "ann"`) {
		t.Errorf("list:\n%s", out)
	}
	ok("", "remove", "ann")
	fails("no user", "", "remove", "ann")
	data, err = os.ReadFile(path)
	st, _ := os.Stat(path)
	if err != nil || !strings.HasPrefix(string(data), "# who\nbob:$2") || strings.Count(string(data), "\n") != 2 || st.Mode().Perm() != 0o640 {
		t.Errorf("%s, %v, %v", data, st.Mode(), err)
	}
}

// TestUsersTogether: what others do to a password file while a command waits for a password, or at the same time, stays done.
func TestUsersTogether(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "passwords")
	user := func(in io.Reader, args ...string) {
		if out, err := shoal(t.Context(), in, append([]string{"user", "-f", path}, args...)...); err != nil {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
	password := func() io.Reader { return strings.NewReader("secret\n") }
	user(password(), "add", "mallory", "--stdin", "--hash", "bcrypt")
	user(password(), "add", "ann", "--stdin", "--hash", "bcrypt")
	asks, typed := io.Pipe()
	has := func(want string) {
		t.Helper()
		f, err := auth.ReadUserFile(path, false)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, u := range f.Users() {
			names = append(names, u.Name)
		}
		slices.Sort(names)
		if got := strings.Join(names, " "); got != want {
			t.Errorf("users %s, want %s", got, want)
		}
	}
	var all sync.WaitGroup
	all.Go(func() { user(asks, "passwd", "ann", "--stdin", "--hash", "bcrypt") })
	typed.Write(nil) // the command has read the file, and waits for the password
	user(nil, "remove", "mallory")
	typed.Write([]byte("new\n"))
	typed.Close()
	all.Wait()
	has("ann")
	for _, name := range strings.Fields("a b c d e f g h") {
		all.Go(func() { user(password(), "add", name, "--stdin", "--hash", "bcrypt") })
	}
	all.Wait()
	has("a ann b c d e f g h")
}
