package mosquitto

import (
	"reflect"
	"strings"
	"testing"
)

// TestDynamicSecurity: a listener with the plugin accepts the cluster's users, and opens only if the
// imported rules restrict all its clients.
func TestDynamicSecurity(t *testing.T) {
	const plugin = "plugin /l/mosquitto_dynamic_security.so\nplugin_opt_config_file /d.json\n"
	for _, c := range []struct{ text, blocker, addr string }{
		{"listener 1\n" + plugin, "", ":1"},
		{"listener 1\nallow_anonymous true\n" + plugin, "anonymous clients are refused", ":1"},
		{"listener 1\npassword_file /p\n" + plugin, "also have a password file", "off"},
		{"listener 1\nacl_file /r\n" + plugin, "also have a password file", "off"},
		{"per_listener_settings true\nlistener 1\n" + plugin + "listener 2\n" + strings.Replace(plugin, "/d.", "/e.", 1), "several files", "off"},
	} {
		r := convert(t, c.text)
		got, blockers := decoded(t, r.YAML), strings.Join(r.Blockers, "\n")
		if !strings.Contains(blockers, c.blocker) || (c.blocker == "") != (blockers == "") {
			t.Errorf("%q: blockers %q, want %q", c.text, blockers, c.blocker)
		}
		if !strings.Contains(blockers+strings.Join(r.Notes, "\n"), "shoal user import /d.json") {
			t.Errorf("%q: the command is not named:\n%s", c.text, r.YAML)
		}
		want := decoded(t, []byte("authentication: [{cluster: {}}]"))["authentication"]
		if got["mqtt-addr"] != c.addr || got["allow-anonymous"] != false || !reflect.DeepEqual(got["authentication"], want) {
			t.Errorf("%q:\n%s", c.text, r.YAML)
		}
		if _, err := load(t, r.YAML); err != nil && c.addr != "off" {
			t.Errorf("%q: %v", c.text, err)
		}
	}
}
