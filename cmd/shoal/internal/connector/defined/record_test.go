package defined

import (
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

type files = map[string]string

var service = &Service{NewKind: kinds.New}

func prepare(keys string, given files, old *record) (*record, error) {
	if !strings.HasPrefix(keys, "mqtt") {
		keys = "topics: t\n" + keys
	}
	r, _, err := service.prepare(connector.Draft{Name: "c", YAML: keys, Files: given}, old, false)
	return r, err
}

func contents(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	tt.Must(t, err)
	return string(data)
}

// validFiles returns the path of a valid file for each key.
func validFiles(t *testing.T, kind string) files {
	pems, _ := tt.Certificates(t)
	return files{
		"url-file": tt.File(t, strings.Replace(kind, "http", "https", 1)+"://ann:"+tt.Password+"@h/d"), "password-file": tt.File(t, tt.Password),
		"secret-file": tt.File(t, tt.Password), "headers-file": tt.File(t, "A: "+tt.Password), "ca": pems.CA, "cert": pems.Cert, "key": pems.Key,
	}
}

// TestNoKeyReadsTheDisk: neither a request nor a backup can name a file of the node. Each key takes its contents instead, and
// what a backup gets has no secret.
func TestNoKeyReadsTheDisk(t *testing.T) {
	for kind, keys := range map[string]string{
		"postgres": "table: t", "kafka": "brokers: 'h:1', topic: t, sasl: plain, username: ann", "http": "batch: 1", "mqtt": "url: 'mqtts://h', username: ann, out: {topic: t}",
	} {
		paths, given := validFiles(t, kind), files{}
		var c config.Connector
		node, err := config.FindConnector("", "c", []byte(kind+": {}"))
		tt.Must(t, err)
		tt.Must(t, node.Decode(&c))
		for _, k := range config.FileKeys(&c) {
			keys, given[k.Name] = keys+", "+k.Name+": '"+paths[k.Name]+"'", contents(t, paths[k.Name])
		}
		keys = kind + ": {" + keys + "}"
		given["cert"] += given["key"]
		r, err := prepare(keys, given, nil)
		tt.Must(t, err)
		if public := string(encode(r)); strings.Contains(public, tt.Password) || strings.Contains(public, "PRIVATE") || strings.Contains(public, paths["ca"]) {
			t.Errorf("%s: a backup gets %s", kind, public)
		}
		for key := range given {
			others := maps.Clone(given)
			delete(others, key)
			_, err := prepare(keys, others, nil)
			tt.WantError(t, err, key+": a connector that is defined in the cluster reads no files of nodes")

			forged := &record{name: "c", YAML: strings.Replace(r.YAML, key+": "+config.StoredFile, key+": '"+paths[key]+"'", 1), Certificates: others, secrets: others}
			loaded, err := service.load(forged)
			tt.Must(t, err)
			tt.WantError(t, loaded.Kind.CheckFiles(), "its contents are missing")
		}
	}
}

// TestSecretsStayWithTheirTarget: an edit keeps the secrets, unless somebody else could get them.
func TestSecretsStayWithTheirTarget(t *testing.T) {
	paths := validFiles(t, "http")
	password, ca := files{"password-file": tt.Password}, files{"ca": contents(t, paths["ca"])}
	const (
		postgres = "postgres: {password-file: (stored), url: 'postgres://ann@h/d', table: t}"
		kafka    = "kafka: {password-file: (stored), brokers: 'h:1', topic: t, sasl: scram-sha-256, username: ann, tls: true}"
		hook     = "http: {headers-file: (stored), url: 'https://h/a', batch: 1}"
		hidden   = "http: {headers-file: (stored), url-file: (stored), batch: 1}"
		bridge   = "mqtt: {password-file: (stored), url: 'mqtts://h', username: ann, out: {topic: t}}"
	)
	first := map[string]files{postgres: password, kafka: password, bridge: password, hook: {"headers-file": "A: b"}, hidden: {"headers-file": "A: b", "url-file": "https://h/a"}}
	for _, tc := range []struct {
		keys, old, new string
		given          files
		again          string
	}{
		{postgres, "table: t", "table: u", nil, ""},
		{postgres, "@h/d", "@other/d", password, ""},
		{postgres, "@h/d", "@other/d", nil, "password-file"},
		{postgres, "h/d", "h/d?sslmode=disable", nil, "password-file"},
		{postgres, "", "", ca, "password-file"},
		{postgres, postgres, bridge, nil, "password-file"},
		{kafka, "topic: t", "topic: u", nil, ""},
		{kafka, "h:1", "h:2", nil, "password-file"},
		{kafka, "scram-sha-256", "plain", nil, "password-file"},
		{kafka, "true", "false", nil, "password-file"},
		{hook, "batch: 1", "batch: 2", nil, ""},
		{hook, "h/a", "h/b", nil, "headers-file"},
		{hidden, "", "", files{"headers-file": "A: c"}, ""},
		{hidden, "", "", files{"url-file": "https://h/a"}, "headers-file"},
		{hidden, "url-file: (stored)", "url: 'https://other'", nil, "headers-file"},
		{hidden, "", "", ca, "url-file and headers-file"},
		{bridge, "topic: t", "topic: u", nil, ""},
		{bridge, "mqtts", "mqtt", nil, "password-file"},
		{bridge, "ann", "ann, fallback-urls: 'mqtts://other'", nil, "password-file"},
	} {
		old, err := prepare(tc.keys, first[tc.keys], nil)
		tt.Must(t, err)
		r, err := prepare(strings.Replace(tc.keys, tc.old, tc.new, 1), tc.given, old)
		if tc.again == "" && (err != nil || len(r.secrets) != len(old.secrets)) || tc.again != "" && (err == nil || !strings.Contains(err.Error(), "give "+tc.again+" again")) {
			t.Errorf("%s with %q and %d files: %v; want %q again", tc.keys, tc.new, len(tc.given), err, tc.again)
		}
	}
}

func TestMistakes(t *testing.T) {
	url := files{"url-file": "https://h/" + tt.Password}
	for _, tc := range []struct {
		keys  string
		given files
		want  string
	}{
		{"http: {bach: 1}", url, `yaml:2: unknown key "bach"; the nearest known one is "batch"`},
		{"http: {batch: many}", url, "yaml:2: connector c: http: batch"},
		{"http: [", url, "yaml: "},
		{"name: other\nhttp: {}", url, "cannot be renamed"},
		{"", url, "want exactly one target"},
		{"http: {}", nil, "url: is missing"},
		{"http: {url-file: (stored)}", nil, "url-file: the cluster does not have this file"},
		{"http: {secret-file: " + tt.Password + "}", url, "send the contents in files"},
		{"http: {url: 'https://h'}", files{tt.Password: ""}, "files: the target of connector c has only url-file, secret-file"},
		{"http: {}", files{"url-file": tt.Password}, "want https://host/path"},
		{"http: {}", files{"url-file": " "}, "is empty"},
		{"http: {url: 'https://h'}", files{"headers-file": tt.Password}, `want lines "Name: value"`},
		{"http: {url: 'https://h'}", files{"ca": tt.Password}, "ca: want the contents of a PEM file"},
		{"http: {}", files{"url-file": strings.Repeat("x", maxBytes)}, "want at most 512"},
		{"postgres: {table: t, url: 'postgres://a:" + tt.Password + "@h'}", nil, "has a password"},
		{"postgres: {table: t, url: 'postgres://a@h?passfile=f'}", nil, "reads no files of nodes"},
	} {
		_, err := prepare(tc.keys, tc.given, nil)
		tt.WantError(t, err, tc.want)
	}
}
