package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// application is a running program of others.
type application struct {
	t     *testing.T
	in    io.Writer
	cmd   *exec.Cmd
	ended chan struct{}

	mu     sync.Mutex
	output strings.Builder // standard output and error
}

// start runs the program in dir until the test ends. env has variables for it.
func (l launcher) start(t *testing.T, dir string, env ...string) *application {
	t.Helper()
	a := &application{t: t, cmd: exec.Command(l.args[0], l.args[1:]...), ended: make(chan struct{})}
	withoutProxy := slices.DeleteFunc(os.Environ(), func(s string) bool { return strings.Contains(strings.ToLower(s), "_proxy=") })
	a.cmd.Dir, a.cmd.Env = dir, slices.Concat(withoutProxy, l.env, env)
	a.cmd.Stdout, a.cmd.Stderr, a.cmd.SysProcAttr = a, a, endWithParent()
	var err error
	a.in, err = a.cmd.StdinPipe()
	must(t, err)
	must(t, a.cmd.Start())
	go func() {
		a.cmd.Wait()
		close(a.ended)
	}()
	t.Cleanup(func() {
		a.kill()
		if t.Failed() {
			a.showOutput()
		}
	})
	return a
}

// showOutput keeps the output in a file, and prints its end without the lines for each message.
func (a *application) showOutput() {
	f, err := os.CreateTemp("", "shoal-interop-*.log")
	must(a.t, err)
	defer f.Close()
	_, err = f.WriteString(a.text())
	must(a.t, err)
	text := regexp.MustCompile(`(?m)^(message\t|acked\t|.* Stored ).*\n`).ReplaceAllString(a.text(), "")
	a.t.Logf("the end of %s, from %s:\n%s", f.Name(), a.cmd, text[max(0, len(text)-logTailBytes):])
}

func (a *application) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.output.Write(p)
}

func (a *application) text() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.output.String()
}

// kill kills the program with SIGKILL, and waits until it has ended.
func (a *application) kill() {
	a.cmd.Process.Kill()
	<-a.ended
}

// tell writes a line with tabs between the words to the program's standard input.
func (a *application) tell(words ...string) {
	a.t.Helper()
	_, err := fmt.Fprintln(a.in, strings.Join(words, "\t"))
	must(a.t, err)
}

// events returns the other words of each complete line of output whose first word is kind.
func (a *application) events(kind string) (events [][]string) {
	for line := range strings.Lines(a.text()) {
		if rest, ok := strings.CutPrefix(line, kind+"\t"); ok && strings.HasSuffix(rest, "\n") {
			events = append(events, strings.Split(strings.TrimSuffix(rest, "\n"), "\t"))
		}
	}
	return events
}

// await waits until ok is true. The test fails if that takes too long, or the program ends.
func (a *application) await(what string, ok func() bool) {
	a.t.Helper()
	if !a.settles(ok) {
		a.t.Fatalf("%s: not within %v", what, patience)
	}
}

// awaitLong is like await with more time. On a busy machine a JVM needs minutes to start, and
// Paho for Java may sit out several timeouts before it is connected again.
func (a *application) awaitLong(what string, ok func() bool) {
	a.t.Helper()
	if limit := 5 * patience; !a.settlesWithin(limit, ok) {
		a.t.Fatalf("%s: not within %v", what, limit)
	}
}

// settles is like await, but reports whether ok became true.
func (a *application) settles(ok func() bool) bool {
	a.t.Helper()
	return a.settlesWithin(patience, ok)
}

func (a *application) settlesWithin(limit time.Duration, ok func() bool) bool {
	a.t.Helper()
	for end := time.Now().Add(limit); !ok(); {
		select {
		case <-a.ended:
			a.t.Fatalf("the program has ended: %v", a.cmd.ProcessState)
		case <-time.After(100 * time.Millisecond):
		}
		if time.Now().After(end) {
			return false
		}
	}
	return true
}
