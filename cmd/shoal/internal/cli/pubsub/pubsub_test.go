//test:package slow

package pubsub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/listeners"
	"github.com/mochi-mqtt/server/v2/packets"

	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// These tests run pub and sub against somebody else's broker, so that a
// mistake of ours on both sides cannot cancel itself out.

// shoal runs one command line to its end.
func shoal(ctx context.Context, in io.Reader, args ...string) (string, error) {
	return clitest.Run(ctx, cli.Root("", Commands()), in, args...)
}

type outcome struct {
	out string
	err error
}

// background runs one command line beside the test.
func background(ctx context.Context, args ...string) <-chan outcome {
	result := make(chan outcome, 1)
	go func() {
		out, err := shoal(ctx, nil, args...)
		result <- outcome{out, err}
	}()
	return result
}

// host lets everybody in and tells of each SUBSCRIBE and each UNSUBSCRIBE.
type host struct {
	mochi.HookBase
	subscribed chan struct{}
}

func (*host) Provides(b byte) bool {
	return b == mochi.OnConnectAuthenticate || b == mochi.OnACLCheck || b == mochi.OnPacketProcessed
}
func (*host) OnConnectAuthenticate(*mochi.Client, packets.Packet) bool { return true }
func (*host) OnACLCheck(*mochi.Client, string, bool) bool              { return true }

// OnPacketProcessed tells of a subscription when what is retained is on its way, too.
func (h *host) OnPacketProcessed(_ *mochi.Client, p packets.Packet, _ error) {
	if t := p.FixedHeader.Type; t == packets.Subscribe || t == packets.Unsubscribe {
		h.subscribed <- struct{}{}
	}
}

func startBroker(t *testing.T) (port string, subscribed <-chan struct{}) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := &host{subscribed: make(chan struct{}, 10)}
	s := mochi.New(&mochi.Options{Logger: slog.New(slog.DiscardHandler)})
	if err := errors.Join(s.AddHook(h, nil), s.AddListener(listeners.NewNet("test", l)), s.Serve()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { go s.Close() }) // it may block for ever: it takes a read lock twice
	_, port, err = net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port, h.subscribed
}

func TestPubAndSubAcrossVersions(t *testing.T) {
	for _, version := range []string{"5", "311", "mqttv31"} {
		for _, qos := range []string{"0", "1", "2"} {
			t.Run("V"+version+" QoS "+qos, func(t *testing.T) {
				t.Parallel()
				ctx := clitest.Context(t)
				port, subscribed := startBroker(t)
				sub := background(ctx, "sub", "-p", port, "-V", version, "-q", qos, "-t", "a/+", "-t", "b", "-v", "-C", "4")
				<-subscribed
				for _, pub := range [][]string{{"-m", "one"}, {"-n"}, {"-l"}} {
					pub = append([]string{"pub", "-p", port, "-V", version, "-q", qos, "-t", "a/b"}, pub...)
					if _, err := shoal(ctx, strings.NewReader("two\nthree\n"), pub...); err != nil {
						t.Fatalf("%q: %v", pub, err)
					}
				}
				want := []string{"a/b one\n", "a/b \n", "a/b two\n", "a/b three\n"}
				got := <-sub
				lines := slices.Collect(strings.Lines(got.out))
				if slices.Index(lines, want[2]) > slices.Index(lines, want[3]) {
					t.Errorf("one publisher's messages came as %q", lines)
				}
				slices.Sort(lines) // this broker acknowledges before it routes: a pub may overtake the one before
				slices.Sort(want)
				if got.err != nil || !slices.Equal(lines, want) {
					t.Errorf("got %q, %v, want %q", lines, got.err, want)
				}
			})
		}
	}
}

// TestRetainedFlags: what -r keeps comes to a new subscriber, and what the flags
// of sub leave of it.
func TestRetainedFlags(t *testing.T) {
	file := filepath.Join(t.TempDir(), "message")
	if err := os.WriteFile(file, []byte("from a file"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, version := range []string{"5", "311"} {
		ctx := clitest.Context(t)
		port, subscribed := startBroker(t)
		run := func(in string, words ...string) (string, error) {
			t.Helper()
			// At QoS 2 a message's live copies have left when pub ends.
			return shoal(ctx, strings.NewReader(in), append(words, "-p", port, "-V", version, "-q", "2")...)
		}
		for _, args := range [][]string{{"a", "-f", file}, {"b", "-s"}, {"c", "-m", "x"}, {"c", "-n"}} {
			if _, err := run("two\nlines", append([]string{"pub", "-r", "-t"}, args...)...); err != nil {
				t.Fatal(err)
			}
		}
		want := "a from a file\nb two\nlines\n"
		out, err := run("", "sub", "-t", "+", "-v", "-C", "2")
		<-subscribed
		if out != want && out != "b two\nlines\na from a file\n" || err != nil {
			t.Errorf("V%s: got %q, %v", version, out, err)
		}
		if out, err = run("", "sub", "-t", "+", "-E"); out != "" || err != nil {
			t.Errorf("V%s: -E: got %q, %v", version, out, err)
		}
		<-subscribed
		for flag, want := range map[string]string{"-R": "live\nlive\n", "--retained-only": "retained\n"} {
			if _, err := run("", "pub", "-r", "-t", "b", "-n"); err != nil {
				t.Fatal(err)
			}
			if _, err := run("", "pub", "-r", "-t", "a", "-m", "retained"); err != nil {
				t.Fatal(err)
			}
			sub := background(ctx, "sub", "-p", port, "-V", version, "-q", "1", "-t", "+", flag, "-C", "2")
			<-subscribed
			if _, err := run("", "pub", "-t", "d", "-m", "live", "--repeat", "3"); err != nil {
				t.Fatal(err)
			}
			if got := <-sub; got.out != want || got.err != nil {
				t.Errorf("V%s: %s: got %q, %v", version, flag, got.out, got.err)
			}
		}
	}
	ctx := clitest.Context(t)
	port, subscribed := startBroker(t)
	// At QoS 2 its live copies have left when pub ends.
	if _, err := shoal(ctx, nil, "pub", "-p", port, "-q", "2", "-r", "-t", "a", "-m", "x"); err != nil {
		t.Fatal(err)
	}
	sub := background(ctx, "sub", "-p", port, "-t", "+", "--retain-handling", "never", "--retain-as-published", "-o", "json", "-C", "1")
	<-subscribed
	if _, err := shoal(ctx, nil, "pub", "-p", port, "-r", "-t", "b", "-m", "y"); err != nil {
		t.Fatal(err)
	}
	if got := <-sub; !strings.Contains(got.out, `"topic":"b","qos":0,"retain":true`) {
		t.Errorf("got %s, %v", got.out, got.err)
	}
}

// TestClearingFlags: --remove-retained leaves nothing, -T leaves out, -U ends what
// a session was subscribed to.
func TestClearingFlags(t *testing.T) {
	for _, version := range []string{"5", "311"} {
		ctx := clitest.Context(t)
		port, subscribed := startBroker(t)
		run := func(words ...string) string {
			t.Helper()
			if !slices.Contains(words, "-q") {
				words = append(words, "-q", "1")
			}
			out, err := shoal(ctx, nil, append([]string{words[0], "-p", port, "-V", version}, words[1:]...)...)
			if err != nil {
				t.Fatalf("%q: %v", words, err)
			}
			if words[0] == "sub" {
				<-subscribed
			}
			return out
		}
		for _, topic := range []string{"a", "b", "c"} {
			run("pub", "-r", "-t", topic, "-m", topic, "-q", "2")
		}
		if got := run("sub", "-t", "+", "-T", "a", "-T", "c/#", "-C", "1"); got != "b\n" {
			t.Errorf("V%s: -T: got %q", version, got)
		}
		// It ends when the empty messages that delete the others come back, and does not print them.
		if got := run("sub", "-t", "+", "--remove-retained", "--retained-only"); strings.Count(got, "\n") != 3 {
			t.Errorf("V%s: --remove-retained: got %q", version, got)
		}
		if _, err := shoal(ctx, strings.NewReader(""), "pub", "-p", port, "-r", "-t", "a", "-s"); err == nil {
			t.Errorf("V%s: -s without input has published an empty message", version)
		}
		run("sub", "-t", "x", "-c", "-i", "me", "-E")
		sub := background(ctx, "sub", "-p", port, "-V", version, "-q", "1", "-t", "y", "-c", "-i", "me", "-U", "x", "-C", "1")
		<-subscribed // to y
		<-subscribed // no longer to x
		run("pub", "-t", "x", "-m", "x")
		run("pub", "-t", "y", "-m", "y")
		if got := <-sub; got.out != "y\n" || got.err != nil {
			t.Errorf("V%s: -U: got %q, %v", version, got.out, got.err)
		}
	}
}

// cable is a way to the broker that can be cut.
type cable struct {
	port string
	left atomic.Int64 // bytes to the broker until it breaks for half a second, once; 0 for never
	mu   sync.Mutex   // guards the fields below
	to   string       // port of the broker
	ends []net.Conn
}

// Write counts bytes on their way to the broker.
func (c *cable) Write(b []byte) (int, error) {
	n := int64(len(b))
	if left := c.left.Add(-n); left <= 0 && left+n > 0 {
		c.interrupt(500 * time.Millisecond)
	}
	return len(b), nil
}

func newCable(t *testing.T, to string) *cable {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cable{to: to}
	t.Cleanup(func() { l.Close(); c.cut() })
	_, c.port, _ = net.SplitHostPort(l.Addr().String())
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			c.mu.Lock()
			to := c.to
			c.mu.Unlock()
			far, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", to))
			if err != nil {
				near.Close()
				continue
			}
			c.mu.Lock()
			c.ends = append(c.ends, near, far)
			c.mu.Unlock()
			go func() { io.Copy(near, far); near.Close() }()
			go func() { io.Copy(far, io.TeeReader(near, c)); far.Close() }()
		}
	}()
	return c
}

// cut ends all connections. New ones are possible.
func (c *cable) cut() { c.interrupt(0) }

// interrupt is cut, but new connections carry nothing for a while.
func (c *cable) interrupt(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, end := range c.ends {
		end.Close()
	}
	c.ends = nil
	time.Sleep(d)
}

// lead is cut, and new connections lead to another broker.
func (c *cable) lead(to string) {
	c.mu.Lock()
	c.to = to
	c.mu.Unlock()
	c.cut()
}

// TestReconnects: a connection that is cut has a Will, and sub subscribes again if the broker does
// not know its session.
func TestReconnects(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"5", "311"} {
		ctx := clitest.Context(t)
		port, subscribed := startBroker(t)
		watcher := background(ctx, "sub", "-p", port, "-t", "w", "-C", "1")
		<-subscribed
		way := newCable(t, port)
		sub := background(ctx, "sub", "-h", "127.0.0.1:1,127.0.0.1", "-p", way.port, "-V", version, "-t", "t", "-C", "1",
			"--will-topic", "w", "--will-payload", "gone", "--will-qos", "1")
		<-subscribed
		port, subscribed = startBroker(t) // the first one may still have the session
		way.lead(port)
		if got := <-watcher; got.out != "gone\n" || got.err != nil {
			t.Errorf("V%s: got %q, %v", version, got.out, got.err)
		}
		<-subscribed
		if _, err := shoal(ctx, nil, "pub", "-p", port, "-t", "t", "-m", "again"); err != nil {
			t.Fatal(err)
		}
		if got := <-sub; got.out != "again\n" || got.err != nil {
			t.Errorf("V%s: got %q, %v", version, got.out, got.err)
		}
	}
}

// TestPubThroughCuts: what pub reports as published has arrived, although its connection is cut
// again and again.
func TestPubThroughCuts(t *testing.T) {
	t.Parallel()
	ctx := clitest.Context(t)
	port, subscribed := startBroker(t)
	var got logtest.Buffer
	sub := cli.Root("", Commands())
	sub.SetArgs([]string{"sub", "-p", port, "-q", "1", "-t", "t"})
	sub.SetOut(&got)
	var ended sync.WaitGroup
	defer ended.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended.Go(func() { sub.ExecuteContext(ctx) })
	<-subscribed

	way := newCable(t, port)
	in, out := io.Pipe()
	pub := make(chan error, 1)
	go func() {
		_, err := shoal(ctx, in, "pub", "-p", way.port, "-q", "1", "-t", "t", "-l", "-M", "5", "--quiet")
		pub <- err
	}()
	const lines = 300
	for i := range lines {
		if i%100 == 50 {
			way.cut()
		}
		fmt.Fprintln(out, i)
	}
	out.Close()
	if err := <-pub; err != nil {
		t.Fatal(err)
	}
	missing := func() (missing []int) {
		there := map[string]bool{}
		for line := range strings.Lines(got.String()) {
			there[line] = true
		}
		for i := range lines {
			if !there[fmt.Sprintln(i)] {
				missing = append(missing, i)
			}
		}
		return missing
	}
	for len(missing()) > 0 { // this broker acknowledges before it routes
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("missing: %v", missing())
		}
	}
}

func TestSubPrintsJSON(t *testing.T) {
	ctx := clitest.Context(t)
	port, subscribed := startBroker(t)
	sub := background(ctx, "sub", "-p", port, "-q", "1", "-t", "t", "-C", "2", "-o", "json")
	<-subscribed
	for _, m := range []string{"<text>", "\xff\xfe"} {
		// At QoS 1 this broker acknowledges before it routes, and the second message might come first.
		if _, err := shoal(ctx, nil, "pub", "-p", port, "-q", "2", "-t", "t", "-m", m); err != nil {
			t.Fatal(err)
		}
	}
	want := `{"topic":"t","qos":1,"retain":false,"dup":false,"payload":"<text>"}
{"topic":"t","qos":1,"retain":false,"dup":false,"payload_base64":"//4="}
`
	if got := <-sub; got.err != nil || got.out != want {
		t.Errorf("got %s, %v, want %s", got.out, got.err, want)
	}
}

func TestSubEndsWhenItCannotPrint(t *testing.T) {
	for _, version := range []string{"5", "311"} {
		ctx := clitest.Context(t)
		port, subscribed := startBroker(t)
		root := cli.Root("", Commands())
		root.SetArgs([]string{"sub", "-p", port, "-V", version, "-t", "t"})
		r, w := io.Pipe()
		r.Close()
		root.SetOut(w)
		result := make(chan error, 1)
		go func() { result <- root.ExecuteContext(ctx) }()
		<-subscribed
		if _, err := shoal(ctx, nil, "pub", "-p", port, "-t", "t", "-m", "x"); err != nil {
			t.Fatal(err)
		}
		if err := <-result; err == nil || err.Error() != "print message: io: read/write on closed pipe" {
			t.Errorf("V%s: %v", version, err)
		}
	}
}

func TestHowSubEnds(t *testing.T) {
	t.Parallel()
	port, subscribed := startBroker(t)
	ctx, cancel := context.WithCancel(clitest.Context(t))
	interrupted := background(ctx, "sub", "-p", port, "-t", "t")
	<-subscribed
	cancel()
	if got := <-interrupted; got.err != nil {
		t.Errorf("interrupted: %v", got.err)
	}
	if _, err := shoal(clitest.Context(t), nil, "sub", "-p", port, "-t", "t", "-W", "10000000000", "-E"); err != nil { // 317 years
		t.Error(err)
	}
	if _, err := shoal(clitest.Context(t), nil, "sub", "-p", port, "-t", "t", "-W", "1"); !clitest.HasCode(err, cli.ExitTimeout) {
		t.Errorf("out of time: %v", err)
	}
}

func TestPubAndSubUsage(t *testing.T) {
	for _, tc := range []struct{ args, want string }{
		{"pub -m x", "-t is missing: want a topic"},
		{"pub -t t", "want one of -m message, -n (empty message), -f file, -s (all of standard input) and -l (its lines)"},
		{"pub -t t -m x -l", "want one of -m message, -n (empty message), -f file, -s (all of standard input) and -l (its lines)"},
		{"pub -t a/# -m x", `-t "a/#": a message cannot be published to a wildcard`},
		{"pub -t a -t b -m x", "-t may be given once"},
		{"pub -t t -m x -q 3", "-q 3: want 0, 1 or 2"},
		{"pub -t t -m x -V 4", `-V "4": want 5, 311 or 31`},
		{"pub -t t -m x -p 70000", `-p, --port "70000": want a whole number from 0 to 65535 (see shoal pub --help)`},
		{"sub -t t -c", "-c needs -i: a session is resumed by its Client Identifier"},
		{"sub -t t -x 5 -V 311", "-x needs MQTT 5"},
		{"sub -t t -x -2", "-x -2: want seconds from 0 to 4294967295, or -1 for ever"},
		{"sub -t t -P secret -V 311", "-P needs -u: before MQTT 5 there is no password without a user name"},
		{"sub -t t --retain-handling 1", `--retain-handling "1": want one of always, new, never`},
		{"sub -t t --no-local -V 311", "--retain-handling, --retain-as-published and --no-local need MQTT 5"},
		{"sub -t t -R --retained-only", "-R and --retained-only together would hide all messages"},
		{"sub -t t --will-payload x", "a Will needs --will-topic"},
		{"pub -t t -m x --will-topic a/+", `--will-topic "a/+": a message cannot be published to a wildcard`},
		{"pub -t t -l --repeat 2", "--repeat cannot be combined with -l"},
		{"pub -t t -m x --repeat 0", "--repeat 0: want at least 1"},
		{"pub -t t -m x -m y", "want one of -m message, -n (empty message), -f file, -s (all of standard input) and -l (its lines)"},
		{"pub --topic= -m x", `-t "": topic is empty`},
		{"pub -t t -m x --cafile a --tls-version 1", `--tls-version "1": want tlsv1.2 or tlsv1.3`},
		{"sub -t on+", `-t "on+": topic filter has '+' beside other characters in a level`},
		{"sub -t t -T a/#/b", `-T "a/#/b": topic filter has '#' elsewhere than alone in the last level`},
		{"pub -t t -m x -h a --unix b", "want one of -h, -L and --unix"},
		{"pub -t t -m x -h a,,b", `-h "a,,b": want a host, or several with commas between them`},
		{"pub -L http://a/t -m x", `-L "http://a/t": want mqtt://, mqtts://, ws:// or wss://, and then host/topic`},
		{"pub -L mqtt://a/t -t u -m x", "-t may be given once"},
		{"pub -t t -m x -V 311 -D publish content-type x", "-D needs MQTT 5"},
		{"pub -t t -m x -D puback reason-string x", "-D puback: want connect, publish, will, subscribe, unsubscribe or disconnect"},
		{"pub -t t -m x -D disconnect content-type x", "-D disconnect content-type: want one of reason-string, session-expiry-interval, user-property"},
		{"pub -t t -m x -D publish user-property x", "-D publish user-property: its value is missing (user-property has two)"},
		{"pub -t t -m x -D connect receive-maximum 70000", "-D connect receive-maximum 70000: want a number from 0 to 65535"},
		{"sub -t t -x -1", "-x -1 needs -i: nobody could resume the session"},
		{"sub -t t -F %y", `-F: "%y" is not a message field: the letters are ACDEFIJPRSUXjlmpqrtx, and %% is a percent sign`},
		{"sub -t t -F %t%1", `-F: "%1" has no letter after it`},
		{"sub -t t -F %t -o json", "-o json and -F: want one of them"},
		{"bench pub -n 0", "-n 0: want at least 1"},
		{"bench sub --size 3", "--size 3: want at least 16 bytes, which identify the message"},
		{"bench durable -q 0", "durable needs QoS 1 or 2, and MQTT 5, which removes the sessions at the end"},
		{"pub -t t -m x --message-expiry 2 -V 311", "--message-expiry needs MQTT 5"},
		{"sub -t t -o yaml", `-o, --output "yaml": want text or json (see shoal sub --help)`},
		{"sub -t t stray", `unexpected argument "stray" (see shoal sub --help)`},
	} {
		_, err := shoal(t.Context(), nil, strings.Fields(tc.args)...)
		if !clitest.HasCode(err, cli.ExitUsage) || err.Error() != tc.want {
			t.Errorf("shoal %s: %v\nwant %s", tc.args, err, tc.want)
		}
	}
}

// refuser answers CONNECT with a fixed CONNACK.
func refuser(t *testing.T, connack []byte) (port string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Read(make([]byte, 1024))
			c.Write(connack)
			c.Close()
		}
	}()
	_, port, err = net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func TestRefusedConnections(t *testing.T) {
	ctx := clitest.Context(t)
	v5, v3 := refuser(t, []byte{0x20, 3, 0, 0x88, 0}), refuser(t, []byte{0x20, 2, 0, 3})
	for _, tc := range []struct{ port, version, want string }{
		{v5, "5", "connect: refused with 0x88: "},
		{v3, "311", "connect: refused with 0x88: server unavailable"},
		{"1", "5", "connect: dial tcp 127.0.0.1:1: "},
	} {
		_, err := shoal(ctx, nil, "pub", "-p", tc.port, "-V", tc.version, "-t", "t", "-m", "x")
		if err == nil || !strings.HasPrefix(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
