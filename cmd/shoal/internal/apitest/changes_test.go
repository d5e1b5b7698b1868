package apitest

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"
)

// tree has the declarations of packages by their directories.
type tree map[string]string

func (packages tree) load(t *testing.T) *apidiff.Module {
	files := fstest.MapFS{"go.mod": {Data: []byte("module " + module)}}
	for dir, code := range packages {
		files[dir+"/x.go"] = &fstest.MapFile{Data: []byte("package p\n" + code)}
	}
	root := t.TempDir()
	if err := os.CopyFS(root, files); err != nil {
		t.Fatal(err)
	}
	return mustLoad(t, root)
}

func TestSurfaceChanges(t *testing.T) {
	const (
		here   = "type T struct{ A, B int }; func (*T) M() {}; func F(T) {}"
		alias  = `import q "` + module + `/internal/q"; type T = q.U; func F(T) {}`
		whole  = "type U struct{ A, B int }; func (*U) M() {}"
		shrunk = "type U struct{ A int }"
	)
	for _, c := range []struct {
		name     string
		old, now tree
		want     []change
	}{
		{"name added", tree{"p": here}, tree{"p": here + "; func G() {}", "q": ""}, nil},
		{"name removed", tree{"p": here + "; func G() {}"}, tree{"p": here}, []change{{"p.G", "removed"}}},
		{"package removed", tree{"p": here, "q": ""}, tree{"p": here}, []change{{"package " + module + "/q", "removed"}}},
		{"internal package removed", tree{"p": here, "internal/q": whole}, tree{"p": here}, nil},
		{"helper of tests removed", tree{"p": here, "cluster/worldtest": whole}, tree{"p": here}, nil},
		{"released helper shrunk", tree{"broker/mqtttest": "func G() {}"}, tree{"broker/mqtttest": ""}, []change{{"broker/mqtttest.G", "removed"}}},
		{"type moved", tree{"p": here}, tree{"p": alias, "internal/q": whole}, nil},
		{"type moved back", tree{"p": alias, "internal/q": whole}, tree{"p": here}, nil},
		{"type moved and shrunk", tree{"p": here}, tree{"p": alias, "internal/q": shrunk}, []change{{"p.T.M", "removed"}, {"p.T.B", "removed"}}},
		{"type shrunk behind an alias", tree{"p": alias, "internal/q": whole}, tree{"p": alias, "internal/q": shrunk}, []change{{"p.T.M", "removed"}, {"p.T.B", "removed"}}},
		{"new format", tree{"storage": "const Format = 1"}, tree{"storage": "const Format = 2"}, nil},
		{"other constant", tree{"p": "const C = 1"}, tree{"p": "const C = 2"}, []change{{"p.C", "value changed from 1 to 2"}}},
		{"new RPC", tree{"proto/peer": "type PeerClient interface{}"}, tree{"proto/peer": "type PeerClient interface{ M() }"}, []change{{"proto/peer.PeerClient.M", "added"}}},
		{"new method", tree{"p": "type I interface{}"}, tree{"p": "type I interface{ M() }"}, []change{{"p.I.M", "added"}}},
	} {
		got := incompatible(c.old.load(t), c.now.load(t))
		if len(got) != len(c.want) || slices.ContainsFunc(c.want, func(w change) bool { return !slices.Contains(got, w) }) {
			t.Errorf("%s: changes %q, want %q", c.name, got, c.want)
		}
	}
}
