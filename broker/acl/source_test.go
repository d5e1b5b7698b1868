package acl

import (
	"reflect"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
)

type fixedSource struct {
	version uint64
	layers  Layers
}

func (s *fixedSource) Version() uint64                { return s.version }
func (s *fixedSource) Layers(*access.Identity) Layers { return s.layers }

const layeredRules = `rules:
- {deny: [publish, subscribe], topics: [a/vault]}
- {allow: [publish], topics: ["a/%u/#", "x,y"], qos: [0, 1], retain: false}
- {deny: [connect], clients: [bad]}
- {allow: [subscribe], topics: [a/#], addresses: [10.0.0.0/8], anonymous: false}
- {allow: [connect], users: ["*"]}
- {deny: [publish, subscribe], topics: ["a/%c/+"], claims: {site: "007"}}
- {deny: [connect]}
- {allow: [publish, subscribe], topics: ["+/+"]}
`

// TestLayersAreOneList: however a list is split between a Source and a file, it decides the same, also
// for a client that connected before.
func TestLayersAreOneList(t *testing.T) {
	specs, _, err := ParseSpecs([]byte(layeredRules))
	if err != nil {
		t.Fatal(err)
	}
	whole := newTestSet(t, ParseYAML, layeredRules)
	for inSource := range len(specs) + 1 {
		text := "rules:\n"
		for _, s := range specs[inSource:] {
			text += "- " + s.String() + "\n"
		}
		source := &fixedSource{}
		split := newTestSet(t, ParseYAML, text).With(source)
		early, _ := split.Permissions(client("c", "ann"))
		for _, part := range [][]Spec{specs[:inSource/2], specs[inSource/2 : inSource]} {
			list, err := Compile("list", part)
			if err != nil {
				t.Fatal(err)
			}
			source.layers.Lists = append(source.layers.Lists, list)
		}
		source.version++
		for _, name := range []string{"a/vault", "a/ann/1", "a/bob/1", "a/b", "b/c", "b", "x,y"} {
			if want := rights(permissionsOf(t, whole, client("c", "ann")), name); early != nil && rights(early, name) != want {
				t.Errorf("%d rules in the source: a connected client may %q with %s, want %q", inSource, rights(early, name), name, want)
			}
			for _, c := range []*access.Client{client("c", "ann"), client("bad", "ann"), client("c", ""), client("c", "a+")} {
				for _, q := range []Question{{}, {Publish: name}, {Publish: name, QoS: 2}, {Subscribe: name + "/#"}, {Subscribe: name + "/#", Shared: true}} {
					got, want := split.Ask(c, q), whole.Ask(c, q)
					if got.Decision.By, want.Decision.By = "", ""; !reflect.DeepEqual(got, want) {
						t.Errorf("%d rules in the source, %s as %q, %+v: %+v, want %+v", inSource, c.ID, c.Identity.Username, q, got, want)
					}
				}
			}
		}
	}
}
