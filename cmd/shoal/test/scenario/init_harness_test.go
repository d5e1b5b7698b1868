package scenario_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/pubsub"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// initSite is an operator's shell, and machines that run from the folders of shoal init. Machine N is 10.0.0.N
// in scripts, and its /etc/shoal is etc/N in the shell's directory.
type initSite struct {
	*servertest.Cluster
	t    *testing.T
	docs string
}

// newInitSite sets up three nodes with the commands of install.md.
func newInitSite(t *testing.T) *initSite {
	docs, err := filepath.Abs("../../../../docs")
	must(err)
	t.Chdir(t.TempDir())
	s := &initSite{t: t, docs: docs, Cluster: servertest.NewCluster(t, servertest.Options{
		Flags:   []string{"--shards=1"},
		Without: strings.Fields("node-id allow-anonymous mqtt-addr http-addr gossip-addr rpc-addr bootstrap-expect join"),
	})}
	s.run(s.manual("install.md", "shoal init 10.0.0.1"))
	return s
}

// manual returns the blocks of commands in a page that have one of the texts.
func (s *initSite) manual(page string, texts ...string) (script string) {
	s.t.Helper()
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(string(mustRead(filepath.Join(s.docs, page))), -1)
next:
	for _, text := range texts {
		for _, block := range blocks {
			if strings.Contains(block, text) {
				script += block
				continue next
			}
		}
		s.t.Fatalf("%s has no command %q", page, text)
	}
	return script
}

// machine returns the machine with an address, and its /etc/shoal.
func (s *initSite) machine(host string) (*servertest.Machine, string) {
	for i := 0; ; i++ {
		if i == len(s.Machines()) {
			m := s.AddMachine()
			etc, err := filepath.Abs(fmt.Sprint("etc/", i+1))
			must(err)
			must(os.MkdirAll(etc, 0o700))
			m.Flags = []string{"--config=" + filepath.Join(etc, "shoal.yaml")}
		}
		if m := s.Machine(i); hostOf(m) == host {
			return m, fmt.Sprint("etc/", i+1)
		}
	}
}

func hostOf(m *servertest.Machine) string {
	host, _, _ := net.SplitHostPort(m.Host.Addr(0))
	return host
}

// shellPrelude hands some commands to the test, so that they run in its network and its time.
const shellPrelude = `
ask() { (IFS=$'\t'; echo "${SHOAL_API_ADDR-}"$'\t'"${SHOAL_API_CA-}"$'\t'"${SHOAL_API_TOKEN_FILE-}"$'\t'"${SHOAL_BROKER-}"$'\t'"${SHOAL_BROKER_CA-}"$'\t'"$*"); read -r; }
for name in shoal scp ssh sleep check; do eval "$name() { ask $name \"\$@\"; }"; done
[ ! -e shoal-cluster/env ] || . shoal-cluster/env
`

// run runs a script, in which each command must succeed. The command "check" calls the function.
func (s *initSite) run(script string, check ...func()) (lastOutput string) {
	s.t.Helper()
	shell := exec.Command("bash", "-euc", shellPrelude+strings.ReplaceAll(script, "10.0.0.", "127.77.0.10"))
	shell.Stderr = os.Stderr
	answers, err := shell.StdinPipe()
	must(err)
	requests, err := shell.StdoutPipe()
	must(err)
	must(shell.Start())
	defer answers.Close() // ends the shell if the test fails
	for lines := bufio.NewScanner(requests); lines.Scan(); fmt.Fprintln(answers) {
		words := strings.Split(lines.Text(), "\t")
		for i, name := range strings.Fields("SHOAL_API_ADDR SHOAL_API_CA SHOAL_API_TOKEN_FILE SHOAL_BROKER SHOAL_BROKER_CA") {
			s.t.Setenv(name, words[i])
		}
		switch name, args := words[5], words[6:]; name {
		case "shoal":
			if lastOutput, err = s.shoal(args...); err != nil {
				s.t.Fatalf("shoal %s: %v\n%s", strings.Join(args, " "), err, lastOutput)
			}
		case "scp":
			_, etc := s.machine(strings.TrimSuffix(strings.TrimPrefix(args[len(args)-1], "root@"), ":/etc/shoal/"))
			for _, file := range args[:len(args)-1] {
				overwrite(filepath.Join(etc, filepath.Base(file)), mustRead(file))
			}
		case "ssh": // the manual uses it to start the service
			m, _ := s.machine(strings.TrimPrefix(args[0], "root@"))
			_, err := m.Start()
			must(err)
			if len(s.Processes()) >= 3 {
				s.AwaitReady()
			}
		case "sleep":
			d, err := time.ParseDuration(args[0] + "s")
			must(err)
			time.Sleep(d)
		case "check":
			check[0]()
		}
	}
	must(shell.Wait())
	return lastOutput
}

// shoal runs a command with the variables of the last script.
func (s *initSite) shoal(args ...string) (string, error) {
	root := cli.Root("", pubsub.Commands(), operate.Commands(nodecmd.ClusterCommands()...), []*cobra.Command{nodecmd.Init(), nodecmd.User()})
	root.SetErr(io.Discard)
	ctx := dial.With(s.t.Context(), func(ctx context.Context, _, addr string) (net.Conn, error) { return s.Clients.Dial(ctx, addr) })
	return clitest.Run(ctx, root, strings.NewReader(devicePassword), args...)
}

const devicePassword = "a password of a device"

// overwrite writes a file in place. Its time is the virtual one, because the real one hardly moves.
func overwrite(path string, data []byte) {
	must(os.WriteFile(path, data, 0o600))
	must(os.Chtimes(path, time.Now(), time.Now()))
}

// install copies the folder of a host to its machine and starts it, with the loop of install.md.
func (s *initSite) install(hosts string) {
	s.t.Helper()
	loop := regexp.MustCompile(`(?s)for host in .*done\n`).FindString(s.manual("install.md", "shoal init 10.0.0.1"))
	s.run(strings.Replace(loop, "10.0.0.1 10.0.0.2 10.0.0.3", hosts, 1))
}

// expectServed lets a device that trusts a file publish at each node, and takes a backup through env.
func (s *initSite) expectServed(caFile string) {
	s.t.Helper()
	for _, p := range s.Processes() {
		s.run(fmt.Sprintf("SHOAL_BROKER=mqtts://%s:8883 SHOAL_BROKER_CA=%s shoal pub -u s1 -P '%s' -q 1 -t devices/s1/t -m 1", hostOf(p.Machine), caFile, devicePassword))
	}
	s.run("shoal backup --keep=7 shoal.backup")
}

// powerCut stops all nodes at once, and starts them again.
func (s *initSite) powerCut() {
	s.t.Helper()
	running := s.Processes()
	for _, p := range running {
		p.Machine.PowerOff()
	}
	for _, p := range running {
		if _, err := p.Machine.Start(); err != nil {
			s.t.Fatalf("%s does not start again: %v", p.Machine, err)
		}
	}
	s.AwaitReady()
}

// expectHealthy runs shoal health for a minute, and wants the exit code 0 each time.
func (s *initSite) expectHealthy() {
	s.t.Helper()
	for range 12 {
		s.run("sleep 5; shoal health")
	}
}
