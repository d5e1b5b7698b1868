package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	"github.com/shoalmq/shoal/storage"
)

// mistake is a command line that is wrong, or that meets a wrong server. {name} stands for
// something of the scene. The message must have every part of want.
type mistake struct {
	args string
	code int
	want string // parts, with | between them
}

// mistakes are those that people make. Whoever reads the message must see what was wrong, where,
// and what to do.
var mistakes = []mistake{
	// Commands and flags.
	{"serv", 2, `unknown command "serv"|did you mean serve?`},
	{"client lsit", 2, `unknown command "lsit"|did you mean list?`},
	{"serve now", 2, `unexpected argument "now"`},
	{"serve --mqtt-adr=:1883", 2, "unknown flag: --mqtt-adr|--mqtt-addr"},
	{"serve --port 1884", 2, "unknown flag: --port|--mqtt-addr, which takes host:port"},
	{"serve -p 1884", 2, "--mqtt-addr, which takes host:port"},
	{"serve -v", 2, "--log-level"},
	{"serve -d", 2, "always runs in the foreground"},
	{"serve --certfile=c", 2, "--tls-cert"},
	{"serve --allow_anonymous", 2, "--allow-anonymous"},
	{"serve --publish-rate=5", 2, `in the file that --config names, under "limits: client:"`},
	{"serve --allow-anonymous false", 2, "--allow-anonymous=false"},
	{"serve shoal.yaml", 2, "a file is given with -c"},
	{"serve -config shoal.yaml", 2, "write --config, with two hyphens"},
	{"serve –node-id=a", 2, "a typographic dash|write --node-id"},
	{"serve --version", 2, "shoal version"},
	{"--config=shoal.yaml", 2, "shoal serve -c"},
	{"start", 2, "did you mean serve?"},
	{"status", 2, "did you mean cluster status?"},
	{"pub --password x", 2, "did you mean --pw?"},
	{"pub -t a -m on -h mqtt://127.0.0.1/a", 2, "takes no topic: give it with -t"},
	{"pub -t a -m on -h http://127.0.0.1", 2, "mqtt://, mqtts://"},
	{"pub -t a -m on -k 1d", 2, `-k, --keepalive "1d": want a whole number from 0 to 65535`},
	{"client list --limit 1,000", 2, "is ambiguous|want a whole number"},
	{"client list --port 1", 2, "did you mean --http-addr?"},
	{"serve --node-id", 2, "--node-id needs a value"},
	{"client list --limti 5", 2, "unknown flag: --limti|did you mean --limit?"},
	{"client list --limit many", 2, `--limit "many": want a whole number`},
	{"client list --limit 0", 2, "--limit 0: want 1 or more"},
	{"client list -o xml", 2, `--output "xml": want table, json or yaml`},
	{"session list --watch=often", 2, `--watch "often": want a time such as 5s`},
	{"session list --watch 5s", 2, `unexpected argument "5s"|--watch=5s`},
	{"session show", 2, "CLIENT is missing"},
	{"session show ''", 2, "CLIENT is empty"},
	{"cluster drain ''", 2, "NODE is empty"},
	{"retained delete ''", 2, "FILTER is empty"},
	{"cluster drain a b", 2, `unexpected argument "b"`},
	{"top --interval 1ms", 2, "--interval 1ms: want at least 100ms"},
	{"user list --file=", 2, "--file is missing"},
	{"user list --file {dir}/none", 1, "{dir}/none: no such file"},
	{"cluster recover --force", 2, "--data-dir is missing"},
	{"dev --base-port 60000", 2, "--base-port 60000: want at most"},
	{"bench connect -n 0", 2, "-n 0: want at least 1"},
	{"config from-mosquitto {dir}/none.conf", 2, "{dir}/none.conf: no such file"},

	// Messages.
	{"pub -m on", 2, "-t is missing: want a topic"},
	{"pub -t a", 2, "want one of -m message"},
	{"pub -t a/# -m on", 2, `-t "a/#": a message cannot be published to a wildcard`},
	{"pub -t a -m on -q 3", 2, "-q 3: want 0, 1 or 2"},
	{"pub -t a -m on -q high", 2, `-q, --qos "high": want 0, 1 or 2`},
	{"pub -t a -m on -p 99999", 2, `-p, --port "99999": want a whole number from 0 to 65535`},
	{"pub -t a -f {dir}/none", 1, "{dir}/none: no such file"},
	{"sub", 2, "-t is missing: want a topic"},
	{"sub -t a/#/b", 2, `-t "a/#/b": topic filter has '#' elsewhere than alone in the last level`},
	{"sub -t a -o json -F %p", 2, "-o json and -F: want one of them"},
	{"pub -t a -m on -P secret -V 311", 2, "-P needs -u"},
	{"pub -t a -m on -L http://localhost/a", 2, "want mqtt://, mqtts://, ws:// or wss://"},

	// Servers.
	{"pub -t a -m on -p {free}", 1, "127.0.0.1:{free} refuses the connection|no broker listens there: check -h and -p"},
	{"pub -t a -m on -h no-such..host", 1, "the host name no-such..host is unknown"}, // no DNS server has to say so
	{"pub -t a -m on -p {http}", 1, "the server speaks HTTP there, and not MQTT"},
	{"pub -t a -m on -p {mqtts}", 1, "does it require TLS"},
	{"pub -t a -m on -p {mqtt} --cafile {cert}", 1, "TLS with 127.0.0.1:{mqtt}|does it speak TLS there?"},
	{"pub -t a -m on -p {mqtts} --cafile {cert} -h localhost", 1, "use a name that is in the server's certificate"},
	{"pub -t a -m on -p {mqtts} --cafile {othercert}", 1, "signed by unknown authority; give the CA of the server with --cafile"},
	{"pub -t a -m on -p {mqtts} --cafile {dir}/passwords", 1, "--cafile {dir}/passwords: no PEM certificate"},
	{"pub -t a -m on -p {mqtts} --cafile {cert} --cert {cert} --key {otherkey}", 1, "--cert and --key: |{otherkey}|the key belongs to another certificate"},
	{"pub -t a -m on -p {mqtt} -u ann -P wrong", 1, "refused with|check -u and -P"},
	{"client list --http-addr 127.0.0.1:{free}", 1, "nothing listens at 127.0.0.1:{free}|--http-addr"},
	{"client list --http-addr 127.0.0.1:{mqtt}", 1, "has it stopped, or is that its port for MQTT?"},
	{"client list --http-addr 18083", 2, `--http-addr "18083": want host:port`},
	{"client list --http-addr https://127.0.0.1:{http}", 1, "it speaks HTTP without TLS"},
	{"client list --http-addr 127.0.0.1:{https} --http-token-file {view}", 1, "127.0.0.1:{https} requires TLS: write https:// in --http-addr"},
	{"client list --http-addr https://127.0.0.1:{https} --http-token-file {view}", 1, "signed by unknown authority|--ca"},
	{"client list --http-addr 127.0.0.1:{late} --ca {expired}", 1, "the certificate is not valid now"},

	// Rights.
	{"client list --http-addr 127.0.0.1:{https} --ca {cert}", 1, "no token|--http-token-file"},
	{"client list --http-addr 127.0.0.1:{https} --ca {cert} --http-token-file {wrong}", 1, "wrong token"},
	{"client kick x --http-addr 127.0.0.1:{https} --ca {cert} --http-token-file {view}", 1, "watcher has the role view, and this needs operate"},
	{"client list --http-token-file {dir}/none", 1, "{dir}/none: no such file"},
	{"client list --http-token-file {short}", 1, "in line 1 of {short} the token has 5 characters; want at least 16"},

	// What is not there.
	{"session show nobody --http-addr 127.0.0.1:{http}", 1, `client "nobody" has no session`},
	{"client kick nobody --http-addr 127.0.0.1:{http}", 1, `client "nobody" is not connected`},
	{"cluster drain nobody --http-addr 127.0.0.1:{http}", 1, `there is no node "nobody"`},
	{"cluster can-lose nobody --http-addr 127.0.0.1:{http}", 1, `node "nobody": the cluster has no such node`},
	{"ban remove --client nobody --http-addr 127.0.0.1:{http}", 1, "there is no such ban"},
	{"ban add --http-addr 127.0.0.1:{http}", 2, "nothing to ban"},
	{"ban add --client a --user b --http-addr 127.0.0.1:{http}", 2, "want exactly one of --client, --user and --address"},
	{"client ban x --for ever", 2, `--for "ever": want a time such as 30s, 5m or 1h`},
	{"client ban x --for 1000000h", 2, "--for 1000000h0m0s: want a time from 1s to 100 years"},

	// What only the node finds wrong. It has other names for flags and arguments.
	{"retained list a# --http-addr 127.0.0.1:{http}", 2, `FILTER "a#": topic filter has '#'`},
	{"retained list --older-than 5x --http-addr 127.0.0.1:{http}", 2, `--older-than "5x": want a time, such as 24h`},
	{"retained show a/# --http-addr 127.0.0.1:{http}", 2, `TOPIC "a/#": topic name`},
	{"retained delete a# --http-addr 127.0.0.1:{http}", 2, `FILTER "a#": topic filter has '#'`},
	{"client list --backlog-gt x --http-addr 127.0.0.1:{http}", 2, `--backlog-gt "x": want a number of messages`},
	{"session list --connected maybe --http-addr 127.0.0.1:{http}", 2, `--connected "maybe": want true or false`},
	{"session list --cursor x --http-addr 127.0.0.1:{http}", 2, "invalid cursor: use one that the previous page returned"},
	{"subscription list a --prefix b --http-addr 127.0.0.1:{http}", 2, `--prefix "b": cannot be combined with client`},
	{"explain --client a --topic b/# --http-addr 127.0.0.1:{http}", 2, `--topic "b/#": topic name`},
	{"trace --topic a# --http-addr 127.0.0.1:{http}", 2, `--topic "a#": topic filter has '#'`},
	{"trace --client a --for 2h --http-addr 127.0.0.1:{http}", 2, `--for "2h0m0s": want a time from 1s to 1h`},
	{"trace --address here --http-addr 127.0.0.1:{http}", 2, `--address "here": want an IP address`},
	{"ban list --address here --http-addr 127.0.0.1:{http}", 2, `--address "here": want an IP address`},
	{"ban add --address 0.0.0.0/0 --http-addr 127.0.0.1:{http}", 2, `--address "0.0.0.0/0": would ban too many clients at once`},

	// Configuration.
	{"serve --config {dir}/none.yaml", 2, "{dir}/none.yaml: no such file"},
	{"serve --config {broken}", 2, "{broken}|line 3|check the indentation"},
	{"serve --config {unknown}", 2, `{unknown}:2: unknown key "mqtt-adr"; the nearest known one is "mqtt-addr"`},
	{"serve --memory-limit=much", 2, `--memory-limit: "much": want`},
	{"serve --drain-delay=5", 2, `--drain-delay: "5": want a time`},
	{"serve --mqtt-addr=1883", 2, `--mqtt-addr: "1883": want host:port, such as 127.0.0.1:1883`},
	{"serve --acl-file={short} --acl-rules={short}", 2, "--acl-rules: conflicts with --acl-file"},
	{"serve --mqtts-addr=127.0.0.1:0 --data-dir={dir}/new", 2, "TLS needs a certificate and its key"},

	// Starting a node.
	{"serve {free ports} --mqtt-addr=127.0.0.1:{used} --data-dir={dir}/new", 1, "listener mqtt: 127.0.0.1:{used} is in use by another process"},
	{"serve {free ports} --http-addr=127.0.0.1:{used} --data-dir={dir}/new", 1, "(http-addr): 127.0.0.1:{used} is in use by another process"},
	{"serve {free ports} --mqtt-addr=192.0.2.1:1883 --allow-anonymous --data-dir={dir}/new", 1, "192.0.2.1:1883 is not an address of this machine"},
	{"serve {free ports} --data-dir={data}", 1, "{data}|in use by another process"},
	{"serve {free ports} --data-dir={foreign}", 1, `{foreign}|belongs to another node: "other", not "a"`},
	{"serve {free ports} --data-dir=/proc/shoal", 1, "/proc/shoal"},
	{"serve {free ports} --mqtts-addr=127.0.0.1:0 --tls-cert={cert} --tls-key={otherkey} --data-dir={dir}/new", 1, "{cert}|the key belongs to another certificate"},
}

// TestSpellingsOfCommands: what people try first works.
func TestSpellingsOfCommands(t *testing.T) {
	scene, version := newScene(t), "shoal "+buildinfo.Version()
	worldtest.Run(t, func(t *testing.T) {
		ctx := startServers(t, scene)
		for line, want := range map[string]string{
			"--version": version, "-v": version, "-V": version, "-version": version,
			"cluster status --help":                                            "Usage:",
			"cluster status --http-addr :{http}":                               "a",
			"cluster status --http-addr http://0.0.0.0:{http}/ -o JSON":        "{",
			"session list --connected Yes --limit 09 --http-addr :{http}":      "",
			"retained list --older-than 7d --http-addr :{http}":                "",
			"pub -t a -m on -h mqtt://127.0.0.1:{mqtt} --retain=no -k 1m":      "",
			"pub -t a -m on -h tcp://127.0.0.1 -p 0{mqtt} --message-expiry 7d": "",
			"pub -t a -m on -h mqtts://:{mqtts} --cafile {cert}":               "",
		} {
			var out buffer
			root := rootCommand()
			root.SetOut(&out)
			root.SetErr(&out)
			if code := execute(ctx, root, strings.Fields(scene.Replace(line))); code != 0 || !strings.Contains(out.String(), want) {
				t.Errorf("shoal %s: exit code %d\n%s", line, code, out.String())
			}
		}
	})
}

// jargon are words of programmers that a message must not have.
var jargon = regexp.MustCompile(`goroutine|panic|0x[0-9a-f]{5,}|strconv|\bEOF\b|dial tcp|listen tcp|\btls: |x509|net/http|[ (]yaml: |[ (]json: |context deadline|context canceled|errno|invalid argument|malformed|\bnil\b|%!`)

// TestMistakes: the message of each mistake has one line, or two.
func TestMistakes(t *testing.T) {
	scene := newScene(t)
	needsServer := regexp.MustCompile(`\{(mqtts?|https?|late)\}`).MatchString
	for _, m := range mistakes {
		if !needsServer(m.args) {
			m.check(testContext(t), t, scene)
		}
	}
	worldtest.Run(t, func(t *testing.T) {
		ctx := startServers(t, scene)
		for _, m := range mistakes {
			if needsServer(m.args) {
				m.check(ctx, t, scene)
			}
		}
	})
}

func (m mistake) check(ctx context.Context, t *testing.T, scene *strings.Replacer) {
	var out buffer
	root := rootCommand()
	root.SetOut(io.Discard)
	root.SetErr(&out)
	root.SetIn(strings.NewReader(""))
	args := strings.Fields(scene.Replace(m.args))
	for i, arg := range args {
		args[i] = strings.Trim(arg, "'") // '' is an empty one
	}
	code := execute(ctx, root, args)
	message := ""
	for line := range strings.Lines(out.String()) { // a node also logs
		if !strings.HasPrefix(line, "time=") {
			message += line
		}
	}
	good := code == m.code && strings.HasPrefix(message, "shoal: ") && strings.Count(message, "\n") <= 2 && !jargon.MatchString(message)
	for _, part := range strings.Split(m.want, "|") {
		good = good && strings.Contains(message, scene.Replace(part))
	}
	if !good {
		t.Errorf("%s: exit code %d, want %d\n%swant %s", m.args, code, m.code, message, scene.Replace(m.want))
	}
}

// newScene writes files, and takes a port and a data directory. It returns what the names in mistakes stand for.
func newScene(t *testing.T) *strings.Replacer {
	t.Helper()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	cert, key := servertest.KeyPair(t, t.TempDir())
	otherCert, otherKey := servertest.KeyPair(t, t.TempDir())
	expired, expiredKey := servertest.KeyPairUntil(t, t.TempDir(), time.Now().Add(-time.Minute))
	write("passwords", servertest.UsersFile("ann"))

	data, foreign := filepath.Join(dir, "data"), filepath.Join(dir, "foreign")
	locked, err := storage.Open(data, storage.Options{NodeID: "a"})
	must(err)
	used, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	t.Cleanup(func() { used.Close(); locked.Close() })
	owned, err := storage.Open(foreign, storage.Options{NodeID: "other"})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(owned.SetBirth("cluster", 1), owned.Close()); err != nil {
		t.Fatal(err)
	}
	view := write("view", "view:watcher:0123456789abcdef\n")
	return strings.NewReplacer(
		"{dir}", dir, "{data}", data, "{foreign}", foreign,
		"{free ports}", "--node-id=a --mqtt-addr=127.0.0.1:0 --http-addr=127.0.0.1:0 --gossip-addr=127.0.0.1:0 --rpc-addr=127.0.0.1:0",
		"{free}", portOf(unusedAddr(t)), "{used}", portOf(used.Addr().String()),
		"{mqtt}", fmt.Sprint(servertest.MQTTPort), "{http}", fmt.Sprint(servertest.HTTPPort), "{mqtts}", "2002", "{https}", "8443", "{late}", "8444",
		"{cert}", cert, "{key}", key, "{othercert}", otherCert, "{otherkey}", otherKey, "{expired}", expired, "{expiredkey}", expiredKey,
		"{view}", view, "{wrong}", write("wrong", "view:watcher:a token of others\n"), "{short}", write("short", "short\n"),
		"{broken}", write("broken.yaml", "node-id: a\nshards: 2\n  mqtt-addr: x\n"),
		"{unknown}", write("unknown.yaml", "node-id: a\nmqtt-adr: x\n"),
	)
}

// startServers starts a node, and two HTTP APIs with TLS and tokens. In the returned context they are at 127.0.0.1.
func startServers(t *testing.T, scene *strings.Replacer) context.Context {
	flags := scene.Replace("--shards=1 --mqtts-addr=127.0.0.1:{mqtts} --tls-cert={cert} --tls-key={key} --password-file={dir}/passwords")
	c := servertest.NewCluster(t, servertest.Options{Founders: 1, Flags: strings.Fields(flags)})
	c.Machine(0).Name = "a"
	p := c.Start().Process(0)
	known, err := api.ReadTokens(scene.Replace("{view}"))
	must(err)
	for port, files := range map[string][2]string{"{https}": {"{cert}", "{key}"}, "{late}": {"{expired}", "{expiredkey}"}} {
		pair, err := tls.LoadX509KeyPair(scene.Replace(files[0]), scene.Replace(files[1]))
		must(err)
		l, err := p.Stack.Listen(scene.Replace("127.0.0.1:" + port))
		must(err)
		s := api.New(api.Config{Log: slog.New(slog.DiscardHandler), Tokens: func() []api.Token { return known }})
		go s.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{pair}}))
		t.Cleanup(func() { s.Close(context.Background()) })
	}
	return p.Context()
}
