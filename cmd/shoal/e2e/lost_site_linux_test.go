package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// siteOperator types commands in the directory that has the folder of shoal init.
type siteOperator struct {
	t     *testing.T
	dir   string
	env   string // what the shell has sourced
	nodes []*exec.Cmd
}

func (o *siteOperator) shell(line string) *exec.Cmd {
	cmd := exec.Command("bash", "-ec", o.env+"\n"+line)
	cmd.Dir, cmd.Env = o.dir, append(environment(), "PATH="+o.dir+":"+os.Getenv("PATH"))
	return cmd
}

func (o *siteOperator) run(line string) string {
	o.t.Helper()
	if strings.HasPrefix(line, ". ") {
		o.env = line
	}
	out, err := o.shell(line).CombinedOutput()
	if o.t.Logf("$ %s\n%s", line, out); err != nil {
		o.t.Fatal(err)
	}
	return string(out)
}

// await repeats a command until it prints a text so many times, whatever its exit code.
func (o *siteOperator) await(line, text string, times int) {
	o.t.Helper()
	eventually(o.t, line, func() error {
		if out, _ := o.shell(line).CombinedOutput(); strings.Count(string(out), text) != times {
			return fmt.Errorf("want %q %d times in\n%s", text, times, out)
		}
		return nil
	})
}

// serve runs a line on each host, with that host in place of the first.
func (o *siteOperator) serve(line string, hosts []string) {
	for _, host := range hosts {
		cmd := o.shell("exec " + strings.ReplaceAll(line, hosts[0], host))
		cmd.Dir, cmd.Stderr, cmd.SysProcAttr = filepath.Join(o.dir, "shoal-cluster"), o.t.Output(), endWithParent()
		must(o.t, cmd.Start())
		o.nodes = append(o.nodes, cmd)
	}
}

func (o *siteOperator) killNodes() {
	for _, cmd := range o.nodes {
		cmd.Process.Kill()
		cmd.Wait()
	}
	o.nodes = nil
}

// operationsCommands returns the commands at the start of a section of operations.md.
func operationsCommands(t *testing.T, heading string, replace *strings.Replacer) (lines []string) {
	page, err := os.ReadFile("../../../docs/operations.md")
	must(t, err)
	block := regexp.MustCompile(`\n## ` + heading + `\n\n((?:    .*\n)+)`).FindSubmatch(page)
	if block == nil {
		t.Fatalf("no commands follow the heading %q", heading)
	}
	for line := range strings.Lines(replace.Replace(string(block[1]))) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

// TestLostSiteComesBack runs the commands of "Back up" and "Restore", and loses all machines in between. Then an unchanged
// device connects, the history has its past, and a stored bridge has its password and brings what has waited for it.
func TestLostSiteComesBack(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const name, bridgePassword = "mqtt.example.org", "the-password-of-the-bridge"
	o := &siteOperator{t: t, dir: t.TempDir()}
	defer o.killNodes()
	must(t, os.Symlink(program, filepath.Join(o.dir, "shoal")))
	oldHosts, newHosts := []string{unusedLoopback()}, []string{unusedLoopback(), unusedLoopback(), unusedLoopback()}
	ours := strings.NewReplacer("/backups/", o.dir+"/", "10.0.1.1", newHosts[0], "10.0.1.2", newHosts[1], "10.0.1.3", newHosts[2])
	other := newCluster(t, 1, 1).serve().nodes[0]
	sendThere := func(prefix string, count int) {
		p := newPerson([]string{other.mqtt}, 0, packet.Connect{ClientID: "far"})
		must(t, p.online())
		defer p.leave()
		must(t, p.publishMany(count, 10, func(i int) packet.Publish {
			return packet.Publish{Topic: []byte("devices/far/temp"), QoS: 1, Payload: fmt.Append(nil, prefix, i)}
		}))
	}

	o.run("shoal init --alias " + name + " " + oldHosts[0])
	o.serve("shoal serve --config "+oldHosts[0]+"/shoal.yaml", oldHosts)
	o.run(". shoal-cluster/env")
	o.await("shoal history list", "devices/#", 1)
	o.run("echo " + chosenPassword + " | shoal user add sensor --group devices --stdin")
	o.run("shoal connector add field --file " + tt.File(t, fmt.Sprintf("mqtt: {url: 'mqtt://%s', username: site, password-file: %s, in: [{topic: devices/far/#}]}",
		other.mqtt, tt.File(t, bridgePassword))))
	o.await("env -i ./shoal subscription list --http-addr "+other.http, "devices/far/#", 1)
	// The device has the CA of today, and knows only the name.
	device := &access{tls: (&initFolder{&cluster{t: t}, filepath.Join(o.dir, "shoal-cluster")}).tls(), user: "sensor", password: chosenPassword}
	device.tls.ServerName = name
	report := func(host, reading string) (hadSession bool) {
		p := newPerson([]string{host + ":8883"}, 0, packet.Connect{ClientID: "sensor", HasSessionExpiry: true, SessionExpiry: forEver})
		p.access = device
		must(t, p.online())
		defer p.leave()
		must(t, p.publish(packet.Publish{Topic: []byte("devices/sensor/temp"), QoS: 1, Payload: []byte(reading)}, nil))
		return p.present
	}
	report(oldHosts[0], "before-the-fire")
	sendThere("before-", 9)
	o.await("shoal history read devices", "before-", 10)
	for _, line := range operationsCommands(t, "Back up", ours) {
		if out := o.run(line); strings.Contains(out, "of histories") || strings.Contains(out, "secrets") {
			t.Errorf("the recipe leaves out readings or secrets")
		}
	}

	o.killNodes()
	must(t, filepath.WalkDir(o.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(bridgePassword)) {
				t.Errorf("%s has the bridge's password", path)
			}
		}
		return err
	}))
	must(t, os.RemoveAll(filepath.Join(o.dir, "shoal-cluster", oldHosts[0])))
	sendThere("meanwhile-", 100)

	o.env = ""
	for _, line := range operationsCommands(t, "Restore", ours) {
		switch {
		case strings.HasPrefix(line, "shoal serve"):
			o.serve(line, newHosts)
		case strings.HasPrefix(line, "shoal restore"):
			o.await("shoal health", "awaits a restore", 1)
			fallthrough
		default:
			o.run(line)
		}
	}
	if !report(newHosts[1], "after-the-fire") {
		t.Error("the device has lost its session")
	}
	for prefix, count := range map[string]int{"before-": 10, "meanwhile-": 100, "after-": 1} {
		o.await("shoal history read devices", prefix, count)
	}
}
