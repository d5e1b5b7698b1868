package nodecmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const printPaths = `; cd /; printenv SHOAL_API_CA; printenv SHOAL_API_TOKEN_FILE; printenv SHOAL_BROKER_CA`

// expectPaths runs a script with as few variables as cron gives it. $D is the folder.
func expectPaths(t *testing.T, shell, script, dir, token string) {
	t.Helper()
	words := append(strings.Fields(shell), "-euc", script)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env, cmd.Dir = []string{"PATH=/usr/bin:/bin", "D=" + dir}, filepath.Dir(dir)
	out, err := cmd.CombinedOutput()
	if want := dir + "/ca.crt\n" + token + "\n" + dir + "/ca.crt\n"; err != nil || string(out) != want {
		t.Errorf("%s: %s: %v\n%swant\n%s", shell, script, err, out, want)
	}
}

// twoPlaces returns two paths that a shell could misread.
func twoPlaces(t *testing.T) (former, present string) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	must(err)
	return filepath.Join(root, "Ann's site"), filepath.Join(root, `Bob's $HOME "x" *`)
}

// TestInitEnvFindsItsFolder: a copy of the folder uses its own files, in each shell that is installed.
func TestInitEnvFindsItsFolder(t *testing.T) {
	former, dir := twoPlaces(t)
	runInit(t, former, "a")
	must(os.CopyFS(dir, os.DirFS(former)))
	must(os.Symlink(filepath.Join(dir, "env"), filepath.Join(dir, "../link")))
	must(os.WriteFile(filepath.Join(dir, "../profile"), []byte(`. "$D/env"`), 0o600))
	shells := []string{"bash", "zsh"}
	if runtime.GOOS == "linux" {
		shells = append(shells, "sh", "busybox sh")
	}
	for _, shell := range shells {
		if _, err := exec.LookPath(strings.Fields(shell)[0]); err != nil {
			continue
		}
		for _, source := range []string{`. "$D/env"`, `cd "$D"; . ./env`, `. ./link`, `. ./profile`, `f() { IFS=,; . "$D/env" >/dev/null; }; f`} {
			expectPaths(t, shell, source+printPaths, dir, dir+"/token")
		}
		expectPaths(t, shell, `(. "$D/env"`+printPaths+`) | cat`, dir, dir+"/token")
	}
	// A shell that cannot find the file takes the place of the last run.
	runInit(t, dir, "a")
	expectPaths(t, "sh", `eval "$(cat "$D/env")"`+printPaths, dir, dir+"/token")
}

// TestInitEnvOfOlderRelease: any run in a moved folder replaces the whole paths that release 0.5.0 wrote, but not the operator's own.
func TestInitEnvOfOlderRelease(t *testing.T) {
	own := filepath.Join(t.TempDir(), "token")
	must(os.WriteFile(own, nil, 0o600))
	for i, args := range []string{"--new-cluster b", "--new-cluster a", "a", "b", "--move a=b", "--rotate add"} {
		former, dir := twoPlaces(t)
		runInit(t, former, "a")
		token, want := former+"/token", dir+"2/token"
		if args == "b" {
			token, want = own, own
		}
		ca := value.ShellWord(former + "/ca.crt")
		must(clusterDir(former).write("env", "export SHOAL_API_CA="+ca+"\nexport SHOAL_API_TOKEN_FILE="+value.ShellWord(token)+"\nexport SHOAL_BROKER_CA="+ca+"\n", 0o644))
		if must(os.CopyFS(dir, os.DirFS(former))); i%2 == 0 {
			must(os.RemoveAll(former))
		}
		runInit(t, dir, args)
		must(os.Rename(dir, dir+"2"))
		expectPaths(t, "bash", `. "$D/env"`+printPaths, dir+"2", want)
	}
}

func TestInitKeepsPlainEnvThatIsRight(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "a")
	plain := "export SHOAL_API_CA=" + value.ShellWord(dir+"/ca.crt") + "\n"
	must(clusterDir(dir).write("env", plain, 0o644))
	runInit(t, dir, "a")
	if got := filesBelow(dir)["env"]; got != plain {
		t.Errorf("env has become:\n%s", got)
	}
}
