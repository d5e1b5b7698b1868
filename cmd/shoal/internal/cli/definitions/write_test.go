package definitions

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestLongListsAreOneList: they are encoded in pieces.
func TestLongListsAreOneList(t *testing.T) {
	d, want := &types.Definitions{Name: "plant"}, "name: plant\nusers:\n"
	for i := range 2*itemsInPiece + 1 {
		d.Users = append(d.Users, types.UserDefinition{Name: fmt.Sprint("u", i), Groups: []string{"g"}})
		want += fmt.Sprintf("  - name: u%d\n    groups: [g]\n", i)
	}
	if text, err := Format(d); err != nil || string(text) != want {
		t.Errorf("%v\n%s", err, text)
	}
}
