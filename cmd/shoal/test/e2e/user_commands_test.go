package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// operator runs the commands for users and rules against one node.
type operator struct {
	t    testing.TB
	addr string
}

// serveWithClusterUsers starts nodes that accept the cluster's users.
func serveWithClusterUsers(t testing.TB, size int) (*cluster, operator) {
	c := newCluster(t, size, 3)
	config := scratchFile(t, "shoal.yaml", "authentication: [{cluster: {}}]\n")
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--config="+config)
	}
	return c.serve(), operator{t, c.nodes[0].http}
}

func scratchFile(t testing.TB, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (o operator) command(args ...string) *exec.Cmd {
	cmd := exec.Command(program, append(args, "--http-addr="+o.addr)...)
	cmd.Env = environment()
	return cmd
}

// run checks the exit code, and that standard output or error has a text. It returns standard output.
func (o operator) run(code int, want, input string, args ...string) string {
	o.t.Helper()
	cmd := o.command(args...)
	var out, errs strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &errs
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != code || !strings.Contains(out.String()+errs.String(), want) || strings.Contains(out.String()+errs.String(), "\x1b") {
		o.t.Fatalf("shoal %q: %v; want exit code %d and %q\n%.3000s%s", args, err, code, want, &out, &errs)
	}
	return strings.TrimSuffix(out.String(), "\n")
}

// ok runs a command line without quotes that must succeed.
func (o operator) ok(line, want string) string {
	o.t.Helper()
	return o.run(0, want, "", strings.Fields(line)...)
}

func personAs(addr, user, password, client string) *person {
	login := access{user: user, password: password}
	return newPerson([]string{addr}, 0, *login.sign(&packet.Connect{ClientID: client, CleanStart: true}))
}

func wantLoginAt(t testing.TB, n *node, want bool, user, password, client string) {
	t.Helper()
	eventually(t, "an answer to CONNECT", func() error {
		c, ack, err := personAs(n.mqtt, user, password, client).dial()
		if err != nil {
			return err
		}
		c.Close()
		if ack.Code == 0x88 {
			return errors.New("the node is not available")
		}
		if (ack.Code == 0) != want {
			t.Errorf("user %q with %q as %q: CONNACK %v", user, password, client, ack.Code)
		}
		return nil
	})
}

// TestImportFromMosquitto imports what Mosquitto's own tools have written. Its users log in with their
// passwords, and may do the same at both brokers.
//
//test:long
func TestImportFromMosquitto(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	plugins, _ := filepath.Glob("/usr/lib/*/mosquitto_dynamic_security.so")
	if _, err := exec.LookPath("mosquitto_ctrl"); err != nil || len(plugins) == 0 {
		unavailable(t, "no mosquitto_ctrl or no plugin: apt-get install mosquitto")
	}
	c, o := serveWithClusterUsers(t, 1)
	passwords := scratchFile(t, "passwords", "")
	command(t, "", "mosquitto_passwd", "-b", passwords, "jürgen", "pä ss")
	command(t, "", "mosquitto_passwd", "-H", "sha512", "-b", passwords, "old", "older")
	o.run(0, "2 created", "", "user", "import", passwords)
	wantLoginAt(t, c.nodes[0], true, "jürgen", "pä ss", "a")
	wantLoginAt(t, c.nodes[0], true, "old", "older", "b")

	file := filepath.Join(t.TempDir(), "dynamic-security.json")
	command(t, "", "mosquitto_ctrl", "dynsec", "init", file, "admin", "pw")
	mosquitto := startMosquitto(t, "user root\nplugin "+plugins[0]+"\nplugin_opt_config_file "+file+"\n")
	_, port, _ := strings.Cut(mosquitto, ":")
	for line := range strings.Lines(`createRole all
		addRoleACL all publishClientSend # allow
		createRole plant
		addRoleACL plant publishClientSend plant/# allow 1
		addRoleACL plant publishClientSend plant/+/set deny 2
		addRoleACL plant subscribePattern plant/# allow
		createRole blind
		addRoleACL blind publishClientReceive +/2/# deny
		addRoleACL blind subscribeLiteral office/+/log allow
		createRole mute
		addRoleACL mute publishClientSend plant/1/# deny
		createGroup plant
		addGroupRole plant plant
		createGroup quiet
		addGroupRole quiet mute
		createClient root -p pw
		addClientRole root all
		createClient pump -p pw
		addGroupClient plant pump
		createClient guest -p pw
		addClientRole guest blind
		addGroupClient plant guest 1
		addGroupClient quiet guest 2
		createClient fixed -p pw -c f1
		createClient gone -p pw
		disableClient gone`) {
		command(t, "", "mosquitto_ctrl", append([]string{"-h", "127.0.0.1", "-p", port, "-u", "admin", "-P", "pw", "dynsec"}, strings.Fields(line)...)...)
	}
	o.ok("rule add allow publish,subscribe #", "") // the imported users must not get this
	o.run(0, "6 created", "", "user", "import", file)
	o.run(0, "6 unchanged", "", "user", "import", file)
	wantLoginAt(t, c.nodes[0], true, "fixed", "pw", "f1")
	wantLoginAt(t, c.nodes[0], false, "fixed", "pw", "f2")
	wantLoginAt(t, c.nodes[0], false, "gone", "pw", "a")
	for user, want := range map[string]string{
		"pump":  "sends plant/1/t plant/2/t; receives plant/1/t plant/1/set plant/2/t",
		"guest": "sends plant/2/t; receives plant/1/t plant/1/set office/1/log",
	} {
		for _, addr := range []string{mosquitto, c.nodes[0].mqtt} {
			if got := rightsAt(t, addr, user); got != want {
				t.Errorf("%s at %s (Mosquitto: %s) %s; want: %s", user, addr, mosquitto, got, want)
			}
		}
	}
}

// rightsAt tries which topics a user can send and receive.
func rightsAt(t *testing.T, addr, user string) string {
	topics := []string{"plant/1/t", "plant/1/set", "plant/2/t", "office/1/log", "office/2/log", "office/1/t"}
	p, root := personAs(addr, user, "pw", user), personAs(addr, "root", "pw", "root")
	must(t, errors.Join(p.online(), root.online()))
	defer p.leave()
	defer root.leave()
	rights := "sends"
	for _, name := range topics {
		if p.publish(packet.Publish{Topic: []byte(name), QoS: 1}, nil) == nil {
			rights += " " + name
		}
	}
	for _, filter := range []string{"plant/#", "office/+/log", "office/1/t"} {
		p.subscribe(nil, packet.Subscription{Filter: filter, QoS: 1}) // may be refused
	}
	for _, name := range append(topics, "plant/end") {
		must(t, root.publish(packet.Publish{Topic: []byte(name), QoS: 1}, nil))
	}
	for rights += "; receives"; ; {
		m, err := p.nextPublish()
		must(t, err)
		if string(m.Topic) == "plant/end" {
			return rights
		}
		rights += " " + string(m.Topic)
	}
}
