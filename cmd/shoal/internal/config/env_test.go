package config

import (
	"strings"
	"testing"
)

func TestEnvName(t *testing.T) {
	for key, want := range map[string]string{"node-id": "SHOAL_NODE_ID", "limits.max-packet": "SHOAL_LIMITS__MAX_PACKET"} {
		if got := EnvName(key); got != want {
			t.Errorf("EnvName(%q) is %q, want %q", key, got, want)
		}
	}
}

func TestForeignVariablesAreLeftAlone(t *testing.T) {
	env := []string{
		"SHOAL_SERVICE_HOST=10.0.0.1", "SHOAL_SERVICE_PORT=1883", "SHOAL_SERVICE_PORT_MQTT=1883", "SHOAL_PORT=tcp://10.0.0.1:1883",
		"SHOAL_PORT_1883_TCP=tcp://10.0.0.1:1883", "SHOAL_PORT_1883_TCP_ADDR=10.0.0.1", "SHOAL_CHAOS=long", "SHOAL_API_ADDR=https://node:18083", "SHOAL_API_CA=ca.pem", "SHOAL_API_TOKEN_FILE=token",
	}
	if _, err := load(t, env, "--node-id=a"); err != nil {
		t.Error(err)
	}
}

func TestEnvironment(t *testing.T) {
	for _, tc := range []struct {
		name    string
		environ []string
		key     string
		want    string // its value
		err     string
	}{
		{name: "nothing", environ: nil, key: "shards", want: "6"},
		{name: "a value", environ: []string{"SHOAL_SHARDS=3"}, key: "shards", want: "3"},
		{name: "an empty one is none", environ: []string{"SHOAL_SHARDS="}, key: "shards", want: "6"},
		{name: "a sign of equality in the value", environ: []string{"SHOAL_HOST=a=b"}, key: "host", want: "a=b"},
		{name: "blanks around a number", environ: []string{"SHOAL_SHARDS= 3\r"}, key: "shards", want: "3"},
		{name: "names are in capitals", environ: []string{"shoal_shards=3"}, key: "shards", want: "6"},
		{name: "those of others", environ: []string{"SHOALS=3", "MY_SHOAL_SHARDS=4", "PATH=/bin"}, key: "shards", want: "6"},
		{name: "the last of two", environ: []string{"SHOAL_SHARDS=3", "SHOAL_SHARDS=4"}, key: "shards", want: "4"},
		{name: "a name that is none", environ: []string{"SHOAL_SHARD=3"}, err: `environment: unknown key "SHOAL_SHARD"; the nearest known one is "SHOAL_SHARDS"`},
		{name: "a port", environ: []string{"SHOAL_MQTT_PORT=1884"}, err: `environment: unknown key "SHOAL_MQTT_PORT"; the nearest known one is "SHOAL_MQTT_`},
		{name: "a section", environ: []string{"SHOAL_LISTENERS=[]"}, err: `environment: unknown key "SHOAL_LISTENERS"; listeners can only be given in the file that SHOAL_CONFIG names`},
		{name: "the beginning of a section", environ: []string{"SHOAL_LIMIT=5"}, err: `environment: unknown key "SHOAL_LIMIT"; limits can only be given in the file that SHOAL_CONFIG names`},
		{name: "a file that is not there", environ: []string{"SHOAL_CONFIG=absent.yaml"}, err: "read configuration: open absent.yaml: no such file or directory"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, err := load(t, tc.environ, "--node-id=a")
			switch {
			case tc.err != "":
				if err == nil || !strings.HasPrefix(err.Error(), tc.err) {
					t.Errorf("got\n%v\nwant\n%s", err, tc.err)
				}
			case err != nil:
				t.Error(err)
			case c.Values()[tc.key] != tc.want:
				t.Errorf("%s is %q, want %q", tc.key, c.Values()[tc.key], tc.want)
			}
		})
	}
}
