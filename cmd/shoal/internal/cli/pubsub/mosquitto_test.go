package pubsub

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// These cases run mosquitto_pub, mosquitto_sub and ours with the same arguments, against
// Mosquitto. All run at the same time, because each of the hundred processes mostly waits. Ours
// differ on purpose in these points:
//
//   - The default version is MQTT 5.
//   - An empty message is an empty line. Mosquitto prints nothing, and with -v "(null)".
//   - Exit codes are 0, 1, 2 and 27. Mosquitto has others for refusals.

// likePub are arguments of pub, with standard input. Each leaves a retained message on TOPIC.
var likePub = []struct{ input, args string }{
	{"", "-t TOPIC -m hello"},
	{"", "-t TOPIC/b/c -q 1 -m {\"n\":1}"},
	{"", "-t TOPIC -q 2 -m x --repeat 3"},
	{"", "-t TOPIC -m x --repeat 2 --repeat-delay 0.01"},
	{"two\nlines\n", "-t TOPIC -s"},
	{"one\ntwo\n", "-t TOPIC -q 1 -l"},
	{"no end", "-t TOPIC -l"},
	{"of Windows\r\n", "-t TOPIC -l"},
	{"", "-t TOPIC -f FILE"},
	{"", "-L mqtt://127.0.0.1:PORT/TOPIC/url -m x"},
	{"", "-t TOPIC -V 311 -m x"},
	{"", "-t TOPIC -V mqttv31 -m x -i ID"},
	{"", "-t TOPIC -V 5 -m x -D publish content-type text/plain -D publish user-property k v -D PUBLISH user-property k w"},
	{"", "-t TOPIC -V 5 -m x -D publish response-topic r/t -D publish correlation-data 12 -D publish payload-format-indicator 1"},
	{"", "-t TOPIC -V 5 -m x -D connect user-property a b -D disconnect user-property a b -x 5"},
}

// likeSub are arguments of sub. There are retained messages on these topics. SECONDS are as many as
// this machine needs.
var likeSub = []string{
	"-t one -C 1",
	"-t one -C 1 -v",
	"-t one -C 1 -N",
	"-t one -t two/+ -C 2 -v -q 1",
	"-t # -T one -T rich -T odd -T pub/# -C 1 -v",
	"-t one -W SECONDS -R",
	"-t none -W SECONDS",
	"-t one --retained-only -W SECONDS",
	"-t one -E",
	"-t one -C 1 -V 311 -v",
	"-t one -C 1 -V 31 -i ID",
	"-L mqtt://127.0.0.1:PORT/one -C 1",
	"-t one -C 1 -F %t|%p|%l|%q|%r|%x|%X|%%",
	"-t one -C 1 -F %10t|%-10t|%.2t|%10.2t|%-10.2t|%02t",
	"-t one -C 1 -F %10p|%-10p|%2p|%010p|%05l|%-5l|%5l",
	`-t one -C 1 -F \\|\0|\a|\e|\n|\r|\t|\v|@@`,
	"-t one -C 1 -F %C|%D|%E|%F|%P|%R|%S|%A|%5E|%5C|",
	"-t rich -C 1 -V 5 -F %C|%D|%F|%P|%R|%10C|%-12C|%.3R|%3F|%03F",
	"-t rich -C 1 -V 5 -q 1 -D subscribe subscription-identifier 7 -F %S|%5S|%m|%q",
	"-t one -C 1 -F %j",
	"-t one -C 1 -q 1 -F %j",
	"-t rich -C 1 -V 5 -F %j",
	"-t two/json -C 1 -F %J",
	"-t odd -C 1 -F %j",
	"-t one -C 1 -F @Y-@m-@d",
}

// mosquitto is a broker for TestLikeMosquitto.
type mosquitto struct {
	t          *testing.T
	port, file string
}

// run runs a command of ours or Mosquitto's. Words in capitals in args have a value of their own
// for each run.
func (m *mosquitto) run(ours bool, command, input, args string) (out string, code int) {
	m.t.Helper()
	id := "mosquitto"
	if ours {
		id = "shoal"
	}
	words := strings.Split(args, " ")
	for i, word := range words {
		words[i] = strings.NewReplacer("PORT", m.port, "FILE", m.file, "ID", id).Replace(word)
	}
	if !strings.Contains(args, "-L ") {
		words = append(words, "-p", m.port)
	}
	if ours {
		out, err := shoal(clitest.Context(m.t), strings.NewReader(input), append([]string{command}, words...)...)
		return out, cli.ExitCode(err)
	}
	cmd := exec.CommandContext(clitest.Context(m.t), "mosquitto_"+command, words...)
	cmd.Stdin = strings.NewReader(input)
	b, err := cmd.Output()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		m.t.Error(err)
		return "", 0
	}
	return string(b), cmd.ProcessState.ExitCode()
}

func TestLikeMosquitto(t *testing.T) {
	for _, name := range []string{"mosquitto_pub", "mosquitto_sub"} {
		targettest.Tool(t, name)
	}
	m := &mosquitto{t, startMosquitto(t), filepath.Join(t.TempDir(), "message")}
	if err := os.WriteFile(m.file, []byte("from\x00a file"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Run("pub", m.comparePub)
	t.Run("sub", m.compareSub)
}

// comparePub compares the messages that both leave on topics of their own.
func (m *mosquitto) comparePub(t *testing.T) {
	prefixes := map[bool]string{false: "pub/mosquitto", true: "pub/shoal"}
	var runs sync.WaitGroup
	for i, tc := range likePub {
		for ours, prefix := range prefixes {
			args := strings.ReplaceAll(tc.args, "TOPIC", fmt.Sprintf("%s/%02d", prefix, i)) + " -r"
			runs.Go(func() {
				if out, code := m.run(ours, "pub", tc.input, args); out != "" || code != 0 {
					t.Errorf("pub %s, ours: %t: %q, exit code %d", args, ours, out, code)
				}
			})
		}
	}
	runs.Wait()
	messages := func(prefix string) []string {
		out, _ := m.run(false, "sub", "", fmt.Sprintf("-t %s/# -V 5 -C %d -W 300 -F %%t|%%x|%%q|%%C|%%D|%%F|%%P|%%R", prefix, len(likePub)))
		lines := strings.Split(strings.ReplaceAll(out, prefix, ""), "\n")
		slices.Sort(lines)
		return lines[1:] // the first one is what follows the last end of line
	}
	theirs, ours := messages(prefixes[false]), messages(prefixes[true])
	if len(theirs) != len(likePub) || len(ours) != len(likePub) {
		t.Fatalf("%d messages by Mosquitto, %d by Shoal, want %d:\n%q\n%q", len(theirs), len(ours), len(likePub), theirs, ours)
	}
	for i, tc := range likePub {
		if theirs[i] != ours[i] {
			t.Errorf("pub %s: by Mosquitto %q, by Shoal %q", tc.args, theirs[i], ours[i])
		}
	}
}

// compareSub compares what both print.
func (m *mosquitto) compareSub(t *testing.T) {
	for _, args := range []string{
		"-t one -m hello", "-t two/json -m {\"a\":[1,true,null]}", "-t odd -m <\"\\ä\x01>",
		"-t rich -m x -V 5 -D publish content-type text/plain -D publish user-property k v -D publish user-property l w " +
			"-D publish response-topic r/t -D publish correlation-data 12 -D publish payload-format-indicator 1",
	} {
		m.run(false, "pub", "", args+" -r -q 1")
	}
	var runs sync.WaitGroup
	for _, args := range likeSub {
		runs.Go(func() {
			for seconds := 1; ; seconds *= 8 {
				args := strings.ReplaceAll(args, "SECONDS", strconv.Itoa(seconds))
				theirs, theirCode := m.run(false, "sub", "", args)
				ours, ourCode := m.run(true, "sub", "", args)
				if sameOutput(theirs, ours) && theirCode == ourCode {
					return
				}
				if seconds > 60 || !strings.Contains(args, "-W") {
					t.Errorf("sub %s:\nMosquitto %q, exit code %d\nShoal     %q, exit code %d", args, theirs, theirCode, ours, ourCode)
					return
				}
			}
		})
	}
	runs.Wait()
}

// sameOutput compares text, or JSON without its time.
func sameOutput(a, b string) bool {
	var first, second map[string]any
	if json.Unmarshal([]byte(a), &first) != nil || json.Unmarshal([]byte(b), &second) != nil {
		return a == b
	}
	_, timed := first["tst"].(string)
	_, timedToo := second["tst"].(string)
	delete(first, "tst")
	delete(second, "tst")
	return timed && timedToo && reflect.DeepEqual(first, second)
}

// startMosquitto runs Mosquitto's broker and returns its port.
func startMosquitto(t *testing.T) (port string) {
	t.Helper()
	server := targettest.Mosquitto(t)
	unused, err := listener.UnusedPort()
	if err != nil {
		t.Fatal(err)
	}
	port = strconv.Itoa(unused)
	config := filepath.Join(t.TempDir(), "mosquitto.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, "user root\nlistener %s 127.0.0.1\nallow_anonymous true\n", port), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(server, "-c", config)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	for ctx := clitest.Context(t); ; time.Sleep(5 * time.Millisecond) {
		c, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", port))
		if err == nil {
			c.Close()
			return port
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}
