package e2e

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// examples are the programs that people copy.
const examples = "../../../../docs/examples"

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

// TestExamples: the programs of docs/examples log in to a node of shoal init. Each that stores readings
// gets also those from the time when it was not running.
//
//test:long
func TestExamples(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := startInitNode(t)
	host, port, err := net.SplitHostPort(n.mqtts)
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
		startExample(t, t.TempDir(), append(n.login(t, "hall", "devices"), inPython("sensor.py")...)...)
		eventually(t, "a reading", func() error { return contains(n.shoal(t, "history read devices"), "devices/hall/temp") })
	})
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		needNode(t)
		storesAll(t, n, "store-node", "env", "NODE_PATH="+library, "node", filepath.Join(dir, "node", "store.js"), "mqtts://"+n.mqtts)
	})
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		binary := filepath.Join(t.TempDir(), "store")
		command(t, "", "go", "build", "-o", binary, dir+"/go")
		storesAll(t, n, "store-go", binary, "mqtts://"+n.mqtts)
	})
}

// initNode is a node that runs with the files of shoal init.
type initNode struct{ dir, mqtts, http string }

func startInitNode(t *testing.T) *initNode {
	t.Helper()
	n := &initNode{dir: t.TempDir(), mqtts: unusedAddr(t), http: unusedAddr(t)}
	command(t, "", program, "init", "--dir="+n.dir, "127.0.0.1")
	startExample(t, t.TempDir(), slices.Concat([]string{"env", "-i", program, "serve", "--config=" + filepath.Join(n.dir, "127.0.0.1", "shoal.yaml"), "--shards=1"},
		[]string{"--mqtts-addr=" + n.mqtts, "--http-addr=" + n.http, "--gossip-addr=" + unusedAddr(t), "--rpc-addr=" + unusedAddr(t)})...)
	eventually(t, "the node takes clients", func() error {
		c, err := net.Dial("tcp", n.mqtts)
		if err == nil {
			c.Close()
		}
		return err
	})
	return n
}

// shoal runs a command as the operator does.
func (n *initNode) shoal(t *testing.T, args string) string {
	t.Helper()
	return command(t, "", "sh", "-c", `. "$1/env" && SHOAL_API_ADDR=$2 SHOAL_BROKER=mqtts://$3 "$0" `+args, program, n.dir, n.http, n.mqtts)
}

// addUser returns the user's secret.
func (n *initNode) addUser(t *testing.T, name, group string) string {
	t.Helper()
	words := strings.Fields(n.shoal(t, "user add "+name+" --group "+group))
	return words[len(words)-1]
}

// login adds a user, and returns the beginning of a command line that gives it to an example.
func (n *initNode) login(t *testing.T, name, group string) []string {
	t.Helper()
	return []string{"env", "MQTT_USER=" + name, "MQTT_PASSWORD=" + n.addUser(t, name, group), "MQTT_CA=" + filepath.Join(n.dir, "ca.crt")}
}

func contains(text, part string) error {
	if !strings.Contains(text, part) {
		return errors.New(text)
	}
	return nil
}

// TestInitRules: a device is confined to its own topics, and an application to reading and commands.
func TestInitRules(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := startInitNode(t)
	logins := map[string]string{"nobody": ""}
	for name, group := range map[string]string{"one": "devices", "two": "devices", "app": "applications", "other": "others"} {
		logins[name] = " -u " + name + " -P " + n.addUser(t, name, group)
	}
	for _, try := range []struct {
		who, args string
		isAllowed bool
	}{
		{"one", "pub -n -t devices/one/x", true},
		{"one", "pub -n -t devices/two/x", false},
		{"one", "pub -n -t commands/one/x", false},
		{"one", "sub -E -t commands/one/x -c -i mine", true},
		{"two", "sub -E -t commands/two/x -c -i mine", false},
		{"one", "sub -E -t commands/two/x", false},
		{"one", "sub -E -t 'devices/#'", false},
		{"one", "sub -E -t '$history/devices/earliest/#'", false},
		{"app", "sub -E -t '$share/all/devices/#'", true},
		{"app", "sub -E -t '$stream/devices'", true},
		{"app", "pub -n -t commands/one/x", true},
		{"app", "pub -n -t devices/one/x", false},
		{"other", "pub -n -t devices/other/x", false},
		{"nobody", "pub -n -t devices/one/x", false},
	} {
		out := n.shoal(t, try.args+" -q 1"+logins[try.who]+"; echo exit $?")
		if want := map[bool]string{true: "exit 0\n", false: "exit 1\n"}[try.isAllowed]; !strings.HasSuffix(out, want) {
			t.Errorf("%s: %s: %s", try.who, try.args, out)
		}
	}
}

// storesAll runs a program until its client has subscribed, kills it, publishes a reading, and
// runs it again.
func storesAll(t *testing.T, n *initNode, client string, args ...string) {
	t.Helper()
	dir := t.TempDir()
	args = append(n.login(t, client, "applications"), args...)
	first := startExample(t, dir, args...)
	eventually(t, "the program subscribes", func() error {
		return contains(n.shoal(t, "subscription list "+client), "devices/#")
	})
	must(t, first.Process.Kill())
	first.Wait()
	device := "for-" + client
	n.shoal(t, "pub -q 1 -m 21.5 -t devices/"+device+" -u "+device+" -P "+n.addUser(t, device, "devices"))
	startExample(t, dir, args...)
	eventually(t, "the reading is stored", func() error {
		text, err := os.ReadFile(filepath.Join(dir, "readings.txt"))
		if err == nil && !strings.Contains(string(text), "devices/"+device+" 21.5\n") {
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
