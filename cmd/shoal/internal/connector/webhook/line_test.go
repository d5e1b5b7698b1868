package webhook

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

func TestLines(t *testing.T) {
	mapped := Line{
		Measurement: "m ${topic.1}", Tags: map[string]string{"b=": "topic.2", "a": "topic.9"}, Time: "json.at",
		Fields: map[string]string{"temp": "json.temp"}, IntegerFields: map[string]string{"rpm": "json.rpm"},
	}
	for _, tc := range []struct {
		line          Line
		payload, want string
	}{
		{Line{}, "21.5\n", `mqtt,topic=p/a\,b\ c value=21.5 1000000007`},
		{Line{}, `on "\`, `value="on \"\\" `},
		{Line{}, `{"a b": {"c": [1, true]}, "time": 5, "none": null, "s": "x"}`, ` a\ b_c_0=1,a\ b_c_1=true,payload_time=5,s="x" `},
		{Line{}, `{"a": 9007199254740992, "b": 9007199254740993, "c": 123456789012345678901}`, `a=9007199254740992,b=9007199254740993i,c="123456789012345678901"`},
		{Line{}, `{}`, "no value for any field"},
		{Line{}, `{"a": "x\nevil v=1"}`, "line break"},
		{Line{}, `{"a\\": 1}`, "backslash"},
		{Line{}, `{"a": 1e999}`, "too large"},
		{Line{}, "[" + strings.Repeat("0,", maxFields) + "0]", "more than 1000 values"},
		{Line{}, strings.Repeat(`{"":`, 5000) + "1" + strings.Repeat("}", 5000), "path of more than"},
		{Line{Fields: map[string]string{"v": "payload"}}, "21", " v=21 "},
		{mapped, `{"temp": 21, "rpm": 1.5e3, "at": 1700000000}`, `m\ p,b\==a\,b\ c temp=21,rpm=1500i 1700000000000000000`},
		{mapped, `{"temp": 21, "at": "1970-01-01T01:00:02.5+01:00"}`, ` temp=21 2500000000`},
		{mapped, `{"rpm": 1.5, "at": 1}`, "not an integer"},
		{mapped, `{"temp": 21}`, "has no json.at"},
		{mapped, `{"temp": 21, "at": "9999-01-01T00:00:00Z"}`, "not a time"},
	} {
		f, err := newLineFormat(&tc.line, new(mapping.Mapping))
		tt.Must(t, err)
		line, err := f.encode(tt.Source, &target.Message{Seq: 7, Topic: "p/a,b c", Payload: []byte(tc.payload), Received: time.Unix(1, 0)})
		if got := fmt.Sprint(string(line), err); !strings.Contains(got, tc.want) {
			t.Errorf("%.100s: %.300q, want %q", tc.payload, got, tc.want)
		}
	}
}

// FuzzLine: no message becomes more than one line.
func FuzzLine(f *testing.F) {
	f.Add("a/b", `{"a": {"b": ["\n", 1]}}`)
	f.Add("a\n/b\\", "1")
	format, err := newLineFormat(&Line{Measurement: "${topic.1}"}, new(mapping.Mapping))
	tt.Must(f, err)
	f.Fuzz(func(t *testing.T, topic, payload string) {
		line, err := format.encode(tt.Source, &target.Message{Topic: topic, Payload: []byte(payload)})
		if err == nil && strings.IndexAny(string(line), "\r\n") != len(line)-1 {
			t.Errorf("%q", line)
		}
	})
}

// startInfluxDB returns the URL of a server that runs until the test ends.
func startInfluxDB(t *testing.T) string {
	program, dir, addr := tt.Tool(t, "influxd"), t.TempDir(), tt.UnusedAddr(t)
	config := tt.File(t, fmt.Sprintf(`reporting-enabled = false
reporting-disabled = true
bind-address = %q
[meta]
dir = %q
[data]
dir = %q
wal-dir = %q
[monitor]
store-enabled = false
[http]
bind-address = %q
`, tt.UnusedAddr(t), filepath.Join(dir, "meta"), filepath.Join(dir, "data"), filepath.Join(dir, "wal"), addr))
	p := tt.StartProcess(t, exec.Command(program, "-config", config), filepath.Join(dir, "log"), tt.Listens(addr))
	t.Cleanup(func() { p.Stop(os.Kill) })
	return "http://" + addr
}

// query returns the rows of an answer without their times.
func query(t *testing.T, server, q string) (rows []string) {
	t.Helper()
	response, err := http.PostForm(server+"/query", url.Values{"db": {"plant"}, "q": {q}})
	tt.Must(t, err)
	defer response.Body.Close()
	var answer struct {
		Results []struct{ Series []struct{ Values [][]any } }
	}
	decoder := json.NewDecoder(response.Body)
	decoder.UseNumber()
	tt.Must(t, decoder.Decode(&answer))
	for _, series := range answer.Results[0].Series {
		for _, values := range series.Values {
			rows = append(rows, fmt.Sprint(values[1:]))
		}
	}
	return rows
}

func TestInfluxDB(t *testing.T) {
	t.Parallel()
	server := startInfluxDB(t)
	c := Config{URL: server + "/write?db=plant", Format: "line"}
	tt.WantError(t, newTarget(t, c).Check(t.Context()), "database not found")
	tt.WantError(t, newTarget(t, Config{URL: server + "/write", Format: "line"}).Check(t.Context()), "correct the URL")
	query(t, server, "CREATE DATABASE plant")

	// Messages of one millisecond stay apart, and a repeat by another node adds nothing.
	for range 2 {
		tt.WantRejected(t, tt.Deliver(t, open(t, c), tt.Numbered(1, 500)), nil)
	}
	tt.WantEqual(t, query(t, server, "SELECT count(value), sum(value) FROM mqtt"), []string{"[500 125250]"})
	c.Line = &Line{OnTypeConflict: "set-aside"}
	tt.WantRejected(t, tt.Deliver(t, open(t, c), tt.Messages(501, "1", "text", `{"id": 9007199254740993}`, "true", "2")),
		map[uint64]string{502: "field type conflict", 504: "field type conflict"})
	tt.WantEqual(t, query(t, server, "SELECT count(value), max(id) FROM mqtt"), []string{"[502 9007199254740993]"})

	// What is not rejected comes back as it was sent.
	c.Line = &Line{Measurement: `a b,c=d"`, Fields: map[string]string{"client": "client", "a b,=": "payload"}}
	batch := tt.Hostile()
	for _, text := range []string{`a"b`, `a\b`, `a\`, `a\\`, `\"`, `a\,b`, `a\ b`, " a=b, ", "#a", `'`, `",x="`} {
		m := tt.Messages(uint64(len(batch)+1), text)[0]
		n := m
		m.Client, n.Topic, n.Seq = text, text, m.Seq+1
		batch = append(batch, m, n)
	}
	rejected := tt.Deliver(t, open(t, c), batch)
	var want []string
	for _, m := range batch {
		if rejected[m.Seq] == "" {
			want = append(want, fmt.Sprint([]any{m.Topic, m.Client, string(m.Payload)}))
		}
	}
	tt.WantEqual(t, query(t, server, `SELECT topic, client, "a b,=" FROM /^a b/`), want)
	if len(rejected) > 12 {
		t.Errorf("too many are rejected: %v", rejected)
	}
}
