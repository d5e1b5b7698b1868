package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// operator runs the commands for users and rules against one node.
type operator struct {
	t    *testing.T
	addr string
}

// serveWithClusterUsers starts nodes that accept the cluster's users.
func serveWithClusterUsers(t *testing.T, size int) (*cluster, operator) {
	c := newCluster(t, size, 3)
	config := scratchFile(t, "shoal.yaml", "authentication: [{cluster: {}}]\n")
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--config="+config)
	}
	return c.serve(), operator{t, c.nodes[0].http}
}

func scratchFile(t *testing.T, name, text string) string {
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

func wantLoginAt(t *testing.T, n *node, want bool, user, password, client string) {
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

// TestUserCommands goes through the life of a device and of its rules.
func TestUserCommands(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, o := serveWithClusterUsers(t, 3)
	other := c.nodes[2]
	first := o.ok("user add pump --group plant,north --client-id p1 --expires 90d", "shown only now")
	wantLoginAt(t, other, true, "pump", first, "p1")
	wantLoginAt(t, other, false, "pump", first, "p2")
	o.run(1, "exists", "", "user", "add", "pump")

	second := o.ok("user passwd pump --keep", "")
	wantLoginAt(t, other, true, "pump", first, "p1")
	o.ok("user retire pump", "")
	wantLoginAt(t, other, false, "pump", first, "p1")
	o.ok("user disable pump", "is disabled")
	wantLoginAt(t, other, false, "pump", second, "p1")
	o.ok("user enable pump", "is enabled")
	o.ok("user set pump --client-id= --add-group=new --remove-group=north --expires=never --description=a\u202eb", "")
	wantLoginAt(t, other, true, "pump", second, "p2")
	o.ok("user show pump", "groups       new,plant")
	o.ok("user list --group plant", `"a\u202eb"`)
	o.ok("user groups", "plant")
	o.run(1, "is not in the group", "", "user", "set", "pump", "--remove-group=nrth")

	o.ok("rule add --group plant allow publish,subscribe plant/%u/#", "# 1")
	o.run(0, "", "", "rule", "add", "--group=plant", "--position=1", "{deny: [publish], topics: ['plant/+/set'], retain: true}")
	o.ok("rule check pump publish plant/pump/set", "rule 2")
	o.run(3, "rule 1", "", "rule", "check", "pump", "publish", "plant/pump/set", "--retain")
	list := o.ok("rule list --group plant", "")
	o.run(0, "# 2", list, "rule", "set", "-", "--user=pump")
	o.run(2, "is empty", "", "rule", "set", "-", "--user=pump")
	o.run(2, "is empty", "", "rule", "add", "--user=", "allow", "publish", "#")
	o.ok("rule remove 1 --user pump", "")
	o.ok("rule check pump publish plant/pump/set --retain", "user pump")
	o.run(3, "no: ", "", "rule", "check", "pump", "subscribe", "office")
	o.ok("rule default allow", "default: allow")
	o.ok("rule check pump subscribe office", "yes: ")

	o.run(0, "is added", "chosen\n", "user", "add", "ann", "--stdin")
	wantLoginAt(t, other, true, "ann", "chosen", "a")
	o.run(2, "--file is missing", "", "user", "remove", "ann", "--file=")
	o.ok("user remove ann", "1 removed")
	wantLoginAt(t, other, false, "ann", "chosen", "a")
	o.run(1, "ann", "", "user", "remove", "ann")

	o.run(2, "would be a Topic Filter", "", "rule", "add", "deny", "publish", "subscribe", "a/#")
	o.run(2, "want 1 for the first place", "", "rule", "add", "--position=0", "deny", "publish", "a/#")
	o.ok("rule add --group plnt deny publish a/#", "no user of the cluster is in the group plnt")
	o.run(2, "shoal: topics: is missing", "", "rule", "add", "{deny: publish}")
	o.run(2, "want a day", "", "user", "add", "late", "--expires=43200")
	o.ok("user add late --expires=2020-01-01", "its end date has passed")

	o.run(0, "everybody: 2", `{"clients": [], "groups": [{"groupname": "guests"}], "anonymousGroup": "guests"}`, "user", "import", "-")
	o.ok("rule list", "default: allow\nrules:\n- ")
	o.run(0, "has rules that allow topics", `{"name": "new", "rules": [{"allow": ["publish"], "topics": ["a"]}]}`, "user", "import", "-", "--dry-run")
	o.run(2, "want a file", "user\nnew\n", "user", "import", "-", "--secrets=-")
}

// TestImportRunsAgain: an import whose answer is lost half-way has all its secrets on disk. It
// continues without replacing one, and an export brings the same users to another cluster.
func TestImportRunsAgain(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, o := serveWithClusterUsers(t, 1)
	o.ok("user add device-7", "")
	table := "Devices\n\nUser;Password;Group\n=ann;chosen;a\n=ann;twice;a\n"
	for i := range 4500 {
		table += fmt.Sprintf("device-%d;;fleet\n", i)
	}
	path := scratchFile(t, "fleet.csv", table)
	secretsPath := strings.TrimSuffix(path, "csv") + "secrets.csv"
	o.run(1, "4500 created", "", "user", "import", path, "--dry-run")
	if _, err := os.Stat(secretsPath); err == nil {
		t.Fatal("a dry run has written secrets")
	}

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: o.addr})
	var requests atomic.Int32
	proxy.ModifyResponse = func(r *http.Response) error {
		if requests.Add(1) == 5 { // the node has added the second batch
			r.StatusCode = http.StatusForbidden
		}
		return nil
	}
	broken := httptest.NewServer(proxy)
	defer broken.Close()
	operator{t, broken.URL}.run(1, "stopped after 2000 of 4501 users", "", "user", "import", path)
	before, err := os.ReadFile(secretsPath)
	must(t, err)
	must(t, os.WriteFile(secretsPath, append(before, "device-4000,CUTSH"...), 0o600))
	rotated := o.ok("user passwd device-1", "")

	o.run(1, path+`:5: refused: user "=ann": duplicate`, "", "user", "import", path)
	o.run(1, "0 created, 2 replaced, 4499 unchanged", "", "user", "import", path, "--replace")
	after, err := os.ReadFile(secretsPath)
	must(t, err)
	lines := strings.Fields(string(after))[1:]
	if info, _ := os.Stat(secretsPath); !strings.HasPrefix(string(after), string(before)) || len(lines) != 4499 || info.Mode().Perm() != 0o600 {
		t.Fatalf("%d secrets, mode %v; the file began with %d bytes", len(lines), info.Mode(), len(before))
	}
	o.ok("rule add --group fleet allow publish fleet/%u", "")
	o.ok("rule add --user device-2 deny connect", "")
	o.ok("user passwd device-3 --keep", "")
	everything := o.ok("user export", "4501 exported")

	fresh, second := serveWithClusterUsers(t, 1)
	csv := filepath.Join(t.TempDir(), "all.csv")
	o.run(0, "does not have the rules of groups", "", "user", "export", csv)
	second.run(0, "4501 created", "", "user", "import", csv)
	second.run(1, "has members in the cluster", everything, "user", "import", "-")
	second.run(0, "4501 unchanged", everything, "user", "import", "-", "--replace")
	if second.ok("user export", "") != everything {
		t.Error("the second cluster exports other users")
	}
	for _, n := range []*node{c.nodes[0], fresh.nodes[0]} {
		wantLoginAt(t, n, true, "=ann", "chosen", "a")
		wantLoginAt(t, n, true, "device-1", rotated, "a")
		for _, i := range []int{0, 3, 2500, 3999, 4498} {
			user, secret, _ := strings.Cut(lines[i], ",")
			wantLoginAt(t, n, true, user, secret, "a")
		}
	}
}

// TestImportFromMosquitto imports what Mosquitto's own tools have written. Its users log in with their
// passwords, and may do the same at both brokers.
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
	wantLoginAt(t, c.nodes[0], true, "old", "older", "a")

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
