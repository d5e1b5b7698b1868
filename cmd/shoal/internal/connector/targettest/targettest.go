// Package targettest has what the tests of all targets need: messages, a driver that treats
// rejections as a connector does, and files with secrets and certificates.
package targettest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// Source is the queue of most tests.
var Source = target.Source{Cluster: "c1", Connector: "test", Incarnation: 0xfedcba9876543210}

// Received is the time of all messages that this package makes. They are old, as in a backlog.
var Received = time.Now().Add(-time.Hour).Truncate(time.Second)

// Messages returns a message for each payload, numbered from first.
func Messages(first uint64, payloads ...string) []target.Message {
	batch := make([]target.Message, len(payloads))
	for i, payload := range payloads {
		batch[i] = target.Message{Seq: first + uint64(i), Topic: "plant/a/p1/data", Payload: []byte(payload), QoS: 1, Client: "sensor", Received: Received}
	}
	return batch
}

// Numbers returns the numbers from first to last as text.
func Numbers(first, last int) (all []string) {
	for n := first; n <= last; n++ {
		all = append(all, fmt.Sprint(n))
	}
	return all
}

// Numbered returns the messages first to last. Their payloads are their numbers.
func Numbered(first, last int) []target.Message {
	return Messages(uint64(first), Numbers(first, last)...)
}

// Noise returns n bytes that cannot be compressed.
func Noise(n int) string {
	data := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(data)
	return string(data)
}

// Hostile returns messages that a careless target would choke on or misread, numbered from 1.
func Hostile() []target.Message {
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	batch := Messages(1,
		`{"temp": 21.5}`, "", "\x00", "a\x00b", "\xff\xfe\xc3", "\xed\xa0\x80", "grüße 🐟", `{"temp": `, `{"temp": "\u0000"}`,
		`{"temp": "\ud800"}`, `{"temp": 1e999999}`, `{"temp": 123456789012345678901234567890.123456789}`, "null",
		nested(100), nested(9999), nested(200_000), strings.Repeat("x", 1<<20), Noise(1<<20),
		`'); DROP TABLE readings; --`, `"$1" %s ${topic}`, "\\.\n\\N\ta\r\n\\", `\N`, `\x41`, `{"temp": 22}`)
	for _, topic := range []string{`plant/'); DROP TABLE readings; --/"/data`, "plant/a,b=c d/\\./data", "plant/\r\nX: y/\t/data", "/", "plant/" + strings.Repeat("ü", 32000)} {
		m := Messages(uint64(len(batch)+1), `{"temp": 23}`)[0]
		m.Topic, m.Client = topic, topic
		m.UserProperties = []target.Property{{Name: topic, Value: topic}}
		batch = append(batch, m)
	}
	return batch
}

// Open opens a writer until the test ends.
func Open(t testing.TB, to target.Target, from target.Source) target.Writer {
	t.Helper()
	// The writer must outlive the context of Open.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	w, err := to.Open(ctx, from)
	Must(t, err)
	t.Cleanup(w.Close)
	return w
}

// Deliver writes a batch, and returns the reasons for the rejected messages by Seq. It fails the
// test unless the first Write finds all rejections.
func Deliver(t testing.TB, w target.Writer, batch []target.Message) map[uint64]string {
	t.Helper()
	reasons := map[uint64]string{}
	err := w.Write(t.Context(), batch)
	if rejections, ok := errors.AsType[target.Rejections](err); ok {
		for _, r := range rejections {
			reasons[r.Seq] = r.Reason
		}
		err = nil
		if rest := slices.DeleteFunc(slices.Clone(batch), func(m target.Message) bool { return reasons[m.Seq] != "" }); len(rest) > 0 {
			err = w.Write(t.Context(), rest)
		}
	}
	Must(t, err)
	return reasons
}

// WantRejected fails the test unless just these messages were rejected, for reasons with these words.
func WantRejected(t testing.TB, got, want map[uint64]string) {
	t.Helper()
	for seq, reason := range got {
		if words, ok := want[seq]; !ok || !strings.Contains(reason, words) {
			t.Errorf("message %d is rejected because %.300q, want %q", seq, reason, words)
		}
	}
	for seq, words := range want {
		if got[seq] == "" {
			t.Errorf("message %d is not rejected, want %q", seq, words)
		}
	}
}

// Password is the secret of tests. WantError fails if an error has it.
const Password = "hunter2"

// WantError fails the test unless err or its quote has these words, and it is no rejection.
func WantError(t testing.TB, err error, words string) {
	t.Helper()
	if err == nil {
		t.Errorf("got no error, want one with %q", words)
		return
	}
	text := target.FullText(err)
	if _, isRejection := errors.AsType[target.Rejections](err); isRejection || !strings.Contains(text, words) || strings.Contains(text, Password) {
		t.Errorf("got %s, want an error with %q and without the password", text, words)
	} else {
		t.Log(text)
	}
}

// Private is a payload that the status of a connector must not show.
const Private = "salary-90000"

// WantQuoted fails the test unless the text of err has these words, and only its quote has Private.
func WantQuoted(t testing.TB, err error, words string) {
	t.Helper()
	if WantError(t, err, Private); err != nil && (strings.Contains(err.Error(), Private) || !strings.Contains(err.Error(), words)) {
		t.Errorf("the status would show %q, want %q and no payload", err, words)
	}
}

// WantEqual fails the test unless the lists are equal.
func WantEqual(t testing.TB, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %d items: %.2000s\nwant %d items: %.2000s", len(got), fmt.Sprintf("%.200q", got), len(want), fmt.Sprintf("%.200q", want))
	}
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// File writes a temporary file, and returns its path.
func File(t testing.TB, contents string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	Must(t, os.WriteFile(path, []byte(contents), 0o600))
	return path
}

// List is a payload with a list of readings, as gateways send it.
const List = `{"timestamp":1798400000000,"values":[{"id":"press.temp","v":21.5,"q":true},{"id":"press.rpm","v":900,"q":true}]}`
