package nodecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestFromMosquittoRefuses: a wrong line leads to exit code 2, and to no output.
func TestFromMosquittoRefuses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "m.conf")
	if err := os.WriteFile(file, []byte("listener 1883\nlisten 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := shoal(t.Context(), nil, "config", "from-mosquitto", file)
	if want := fmt.Sprintf(`%s:2: unknown key "listen"; the nearest known one is "listener"`, file); !clitest.HasCode(err, cli.ExitUsage) || err.Error() != want || out != "" {
		t.Errorf("got %v, want %s\n%s", err, want, out)
	}
}

// TestFromMosquittoStrict: blockers come first, and only --strict makes them an exit code.
func TestFromMosquittoStrict(t *testing.T) {
	dir := t.TempDir()
	const text = "log_dest syslog\nlistener 1883\nallow_anonymous true\n"
	servertest.WriteFiles(t, dir, map[string]string{"notes": text, "blocked": text + "plugin /lib/go-auth.so\n"})
	for _, c := range []struct {
		file, strict, first string
		code                int
	}{{"notes", "true", "note: ", 0}, {"blocked", "false", "BLOCKER: ", 0}, {"blocked", "true", "BLOCKER: ", cli.ExitNo}} {
		var said strings.Builder
		root := rootCommand()
		root.SetErr(&said)
		out, err := clitest.Run(t.Context(), root, nil, "config", "from-mosquitto", "--strict="+c.strict, filepath.Join(dir, c.file))
		if cli.ExitCode(err) != c.code || !strings.HasPrefix(said.String(), c.first) || !strings.Contains(out, "mqtt-addr:") {
			t.Errorf("%+v: %v\n%s\n%s", c, err, &said, out)
		}
	}
}
