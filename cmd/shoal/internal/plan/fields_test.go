package plan

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

func TestEveryDifferenceOfKeysIsAChange(t *testing.T) {
	type route struct{ From, To string }
	type target struct {
		Columns map[string]string `yaml:"columns,omitempty"`
		Routes  []route           `yaml:"routes,omitempty"`
	}
	type keys struct {
		Topics []string `yaml:"topics,omitempty"`
		Target *target  `yaml:"target,omitempty"`
	}
	for _, tc := range []struct {
		have, want keys
		changes    string
	}{
		{keys{Topics: []string{"a", "b"}}, keys{Topics: []string{"a", "b"}}, ""},
		{keys{Topics: []string{"a", "b"}}, keys{Topics: []string{"a, b"}}, `topics a, b -> "a, b"`},
		{keys{Topics: []string{"a"}}, keys{Target: &target{}}, "target (none) -> {}; topics a -> (none)"},
		{keys{}, keys{Target: &target{Columns: map[string]string{"x": "", "z": "1"}}}, `target.columns.x (none) -> ""; target.columns.z (none) -> 1`},
		{keys{}, keys{Target: &target{Routes: []route{{"a", "b"}}}}, "target.routes (none) -> [{from: a, to: b}]"},
	} {
		if got := strings.Join(Texts(types.ActionChange, Diff(&Thing{Fields: FieldsOf(tc.have)}, &Thing{Fields: FieldsOf(tc.want)})), "; "); got != tc.changes {
			t.Errorf("got %s, want %s", got, tc.changes)
		}
	}
}
