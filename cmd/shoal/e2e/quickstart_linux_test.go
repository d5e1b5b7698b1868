package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// unusedLoopback returns an address whose ports are all free, because nobody else uses it.
func unusedLoopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 1+rand.IntN(250))
}

// awaitThreeReady is what the reader does after starting the nodes. The brackets keep the shell's trace of
// this command from matching.
const awaitThreeReady = `until [ "$(grep -c 'msg=read[y] ' log)" -ge 3 ]; do [ "$(jobs -pr | wc -l)" = 3 ]; sleep 0.05; done`

// awaitLastRow is the reader's patience with a connector that moves to another node.
const awaitLastRow = `until psql "$db" -Atc "SELECT 'there' FROM archive WHERE payload_text = '2000'" | grep there; do sleep 0.1; done`

// TestTutorial runs each command of docs/quickstart.md in one shell, and checks what the page says they print.
func TestTutorial(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	page, err := os.ReadFile("../../../docs/quickstart.md")
	must(t, err)
	host := unusedLoopback()
	text := strings.NewReplacer("localhost", host, "postgres://shoal:secret@db.example.org/plant", "'"+startDatabase(t).url+"'").Replace(string(page))
	lines := regexp.MustCompile(`(?m)^    (.*?)(?: +# prints (.*))?$`).FindAllStringSubmatch(text, -1)
	script := ""
	for i, line := range lines {
		if strings.HasPrefix(line[1], "psql ") {
			script += awaitLastRow + "\n"
		}
		script += fmt.Sprintf("{ %s; } >out.%d\n", line[1], i)
		if strings.Contains(line[1], "shoal serve") {
			script += awaitThreeReady + "\n"
		}
	}
	dir := t.TempDir()
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		return string(text)
	}
	must(t, os.Symlink(program, filepath.Join(dir, "shoal")))
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	defer log.Close()
	shell := exec.Command("bash", "-xeuo", "pipefail", "-c", script+"wait")
	shell.Dir, shell.Stderr, shell.SysProcAttr = dir, log, &syscall.SysProcAttr{Setpgid: true}
	shell.Env = append(environment(), "PATH="+dir+":"+os.Getenv("PATH"))
	must(t, shell.Start())
	killAll := func() { syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	defer killAll()
	defer time.AfterFunc(time.Duration(len(lines))*patience, killAll).Stop()
	if err := shell.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, read("log"))
	}

	checked := 0
	for i, line := range lines {
		out, want := strings.TrimSpace(read(fmt.Sprint("out.", i))), line[2]
		t.Logf("$ %s\n%s", line[1], out)
		if want != "" {
			if checked++; out != want {
				t.Errorf("that is not %s", want)
			}
		}
		if strings.HasPrefix(line[1], "shoal history read") && !strings.Contains(out, "22.4") {
			t.Error("the history lacks a reading")
		}
	}
	if checked < 3 || !strings.Contains(read("log"), " Killed ") {
		t.Errorf("only %d outputs were checked, or no node was killed:\n%s", checked, read("log"))
	}
}
