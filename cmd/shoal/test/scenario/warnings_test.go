package scenario_test

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func TestServeLogsTheWarningsOfCheck(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{
			"acl":        "user bob\ntopic plant/*\npattern ${username}/#\n",
			"shoal.yaml": "acl-file: DIR/acl\nauthentication: {jwt: {algorithms: RS256, jwks-url: 'http://127.0.0.1:1/keys'}}\n",
		})
		p := servertest.Start(t, 1, "--shards=1", "--config="+dir+"/shoal.yaml").Process(0)
		for _, want := range []string{"no wildcard in MQTT", "which is no placeholder", "set audience and issuer"} {
			if len(p.Log.With(want)) != 1 {
				t.Errorf("want %q once in\n%s", want, &p.Log)
			}
		}
	})
}
