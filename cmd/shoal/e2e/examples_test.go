package e2e

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// examples are the programs that people copy.
const examples = "../../../docs/examples"

// runPython runs a program for version 2 of the library also with version 1, which Debian 12
// has.
const runPython = `
import runpy, sys
import paho.mqtt.client as mqtt
if not hasattr(mqtt, "CallbackAPIVersion"):
    class CallbackAPIVersion:
        VERSION2 = 2
    client = mqtt.Client
    mqtt.CallbackAPIVersion, mqtt.Client = CallbackAPIVersion, lambda version, **more: client(**more)
sys.argv = sys.argv[1:]
runpy.run_path(sys.argv[0], run_name="__main__")
`

// TestExamples: each program of docs/examples that stores readings gets also those from the
// time when it was not running.
//
//test:long
func TestExamples(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := newCluster(t, 1, 1).serve().nodes[0]
	host, port, err := net.SplitHostPort(n.mqtt)
	must(t, err)
	dir, err := filepath.Abs(examples)
	must(t, err)
	library, err := filepath.Abs("node/node_modules")
	must(t, err)
	inPython := func(name string) []string {
		return []string{python, "-c", runPython, filepath.Join(dir, "python", name), host, port}
	}

	t.Run("python", func(t *testing.T) {
		t.Parallel()
		needPython(t)
		storesAll(t, n, "store-python", inPython("store.py")...)
	})
	t.Run("python sensor", func(t *testing.T) {
		t.Parallel()
		needPython(t)
		startExample(t, t.TempDir(), inPython("sensor.py")...)
		command(t, "", program, "sub", "-h", host, "-p", port, "-t", "sensors/hall/temperature", "-C", "1", "-W", "60")
	})
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		needNode(t)
		storesAll(t, n, "store-node", "env", "NODE_PATH="+library, "node", filepath.Join(dir, "node", "store.js"), "mqtt://"+n.mqtt)
	})
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		binary := filepath.Join(t.TempDir(), "store")
		command(t, "", "go", "build", "-o", binary, dir+"/go")
		storesAll(t, n, "store-go", binary, "mqtt://"+n.mqtt)
	})
}

// storesAll runs a program until its client has subscribed, kills it, publishes a reading, and
// runs it again.
func storesAll(t *testing.T, n *node, client string, args ...string) {
	t.Helper()
	dir := t.TempDir()
	first := startExample(t, dir, args...)
	eventually(t, "the program subscribes", func() error {
		_, text, err := n.ask("/api/v1/subscriptions?client=" + client)
		if err == nil && !strings.Contains(text, "sensors/#") {
			err = errors.New(text)
		}
		return err
	})
	must(t, first.Process.Kill())
	first.Wait()
	_, port, _ := net.SplitHostPort(n.mqtt)
	command(t, "", program, "pub", "-p", port, "-q", "1", "-t", "sensors/"+client, "-m", "21.5")
	startExample(t, dir, args...)
	eventually(t, "the reading is stored", func() error {
		text, err := os.ReadFile(filepath.Join(dir, "readings.txt"))
		if err == nil && !strings.Contains(string(text), "sensors/"+client+" 21.5\n") {
			err = errors.New(string(text))
		}
		return err
	})
}

// startExample starts a program, which ends with the test.
func startExample(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s:\n%s", strings.Join(args, " "), text)
		}
		log.Close()
	})
	return cmd
}
