package config

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestFiles: what a file may be, and what it may not be.
func TestFiles(t *testing.T) {
	for _, tc := range []struct {
		name, text string
		want       map[string]string // values, "" for an error
		err        string            // how the error begins
	}{
		{name: "empty", text: "", want: map[string]string{"shards": "6"}},
		{name: "comments", text: "# shards: 7\n", want: map[string]string{"shards": "6"}},
		{name: "null", text: "null\n", want: map[string]string{"shards": "6"}},
		{name: "quoted numbers", text: "shards: '7'\nconnect-rate: \"5\"\n", want: map[string]string{"shards": "7", "connect-rate": "5"}},
		{name: "JSON", text: `{"shards": 7, "join": ["b", "c"]}`, want: map[string]string{"shards": "7", "join": "b,c"}},
		{name: "a list in one line", text: "join: b,c\n", want: map[string]string{"join": "b,c"}},
		{name: "a place for anchors, and a merge", text: "x-site: &site {host: a, zone: b}\n<<: *site\nzone: c\n", want: map[string]string{"host": "a", "zone": "c"}},
		{name: "an anchor", text: "host: &h a\nzone: *h\n", want: map[string]string{"host": "a", "zone": "a"}},
		{name: "a section with nothing", text: "limits:\nshards: 7\n", want: map[string]string{"shards": "7"}},
		{name: "limits that are shared", text: "limits:\n  users:\n    ann: {client: &c {on-excess: disconnect}}\n    bob: {client: *c}\n", want: map[string]string{"shards": "6"}},
		{name: "too large", text: "#" + strings.Repeat("x", maxFileBytes), err: "read configuration: c.yaml: larger than 1048576 bytes; is it the right file?"},
		{name: "a line of text", text: "hello\n", err: `c.yaml:1: want lines of the form "key: value"`},
		{name: "a tabulator", text: "limits:\n\tclient: {}\n", err: "read configuration: c.yaml: line 2: is indented with a tab"},
		{name: "a wrong value behind an anchor", text: "limits:\n  users:\n    ann: {client: &c {on-excess: no}}\n    bob: {client: *c}\n",
			err: "c.yaml:3: limits: users: ann: client: on-excess: \"no\": want pause or disconnect\nc.yaml:3: limits: users: bob: client: on-excess: \"no\""},
		{name: "twice in a section", text: "limits:\n  packet-timeout: 5s\n  packet-timeout: 6s\n", err: "c.yaml:3: limits: packet-timeout: given twice"},
		{name: "a section twice", text: "limits: {}\nlimits: {}\n", err: "c.yaml:2: limits: given twice"},
		{name: "a section that is a list", text: "limits: [client]\n", err: `c.yaml:1: limits: want lines of the form "key: value"`},
		{name: "listeners without a list", text: "listeners: {name: x, addr: 1}\n", err: `c.yaml:1: listeners: x: addr: "1": want host:port`},
		{name: "a listener that is a word", text: "listeners:\n- x\n", err: `c.yaml:2: listeners: want lines of the form "key: value"`},
		{name: "a file of its own", text: "config: other.yaml\n", err: `c.yaml:1: unknown key "config"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			write(t, "c.yaml", tc.text)
			c, err := load(t, nil, "--node-id=a", "--config=c.yaml")
			if tc.err != "" {
				if err == nil || !strings.HasPrefix(err.Error(), tc.err) {
					t.Errorf("got\n%v\nwant\n%s", err, tc.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			for name, want := range tc.want {
				if got := c.Values()[name]; got != want {
					t.Errorf("%s is %q, want %q", name, got, want)
				}
			}
		})
	}
}

func TestDirectoryIsNoFile(t *testing.T) {
	_, err := load(t, nil, "--config="+t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Error(err)
	}
}

// TestAgain: what a node that runs finds when it reads its file once more, as at SIGHUP. A file that has
// become empty is an error, and resets nothing.
func TestAgain(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "c.yaml", "shards: 2\nlog-level: info\nlimits: {client: {publish-rate: 5}}\n")
	first, err := load(t, []string{"SHOAL_LOG_FORMAT=json"}, "--node-id=a", "--config=c.yaml", "--shards=3")
	if err != nil {
		t.Fatal(err)
	}
	again := func() (*Config, error) { return first.Again() }
	if same, err := again(); err != nil || len(first.Differs(same)) > 0 {
		t.Errorf("the same file: %v, %v", first.Differs(same), err)
	}
	write(t, "c.yaml", "shards: 4\nlog-level: debug\nlimits: {client: {publish-rate: 6}}\nlisteners: [{name: x, addr: 'unix:/s'}]\n")
	next, err := again()
	if err != nil {
		t.Fatal(err)
	}
	// The flag holds as before.
	if got, want := first.Differs(next), []string{"log-level", "listeners", "limits"}; !slices.Equal(got, want) {
		t.Errorf("%q differ, want %q", got, want)
	}
	if first.LogLevel == next.LogLevel || next.LogFormat != "json" || next.Shards != 3 {
		t.Errorf("%v, then %v, %s, %d", first.LogLevel, next.LogLevel, next.LogFormat, next.Shards)
	}
	write(t, "c.yaml", "log-level: loud\n")
	if _, err := again(); err == nil || first.Shards != 3 {
		t.Errorf("a file that is wrong: %v", err)
	}
	for text, ok := range map[string]bool{"": false, "# shards: 4\n": false, "{}\n": true} {
		write(t, "c.yaml", text)
		if _, err := again(); (err == nil) != ok {
			t.Errorf("with %q in the file: %v", text, err)
		}
	}
	if err := os.Remove("c.yaml"); err != nil {
		t.Fatal(err)
	}
	if _, err := again(); err == nil {
		t.Error("a file that is gone was read")
	}
	write(t, "c.yaml", "")
	if first, err = load(t, nil, "--node-id=a", "--config=c.yaml"); err != nil {
		t.Fatal(err)
	}
	if _, err := again(); err != nil {
		t.Errorf("a file that was empty from the beginning: %v", err)
	}
}

// FuzzFile: no file makes Load panic, and what it takes is printed in a form that it reads as
// the same.
func FuzzFile(f *testing.F) {
	for _, text := range []string{
		"", "shards: 1\n", "join: [a, b]\n", "limits: {users: {ann: {client: {on-excess: pause}}}}\n",
		"listeners:\n- {name: x, addr: 'unix:/s', mode: 0600}\n- name: y\n  addr: 127.0.0.1:1\n  protocol: ws\n  origins: ['*']\n",
		"authentication:\n- jwt: {algorithms: [HS256], secret-file: s}\n- password-file: p\n", "host: &a b\nzone: *a\n", "? [a]\n: b\n", "<<: {shards: 1}\n",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		t.Chdir(t.TempDir())
		write(t, "c.yaml", text)
		c, err := load(t, nil, "--node-id=a", "--config=c.yaml")
		if err != nil {
			return
		}
		var out strings.Builder
		if err := c.WriteYAML(&out); err != nil {
			t.Fatal(err)
		}
		write(t, "again.yaml", out.String())
		again, err := load(t, nil, "--config=again.yaml")
		if err != nil {
			t.Fatalf("%v\n%s", err, out.String())
		}
		if differ := c.Differs(again); len(differ) > 0 {
			t.Errorf("%q differ after\n%s", differ, out.String())
		}
	})
}
