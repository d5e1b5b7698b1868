package readings

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// TestCompanyIsExact: an entry knows just the pairs of fields that a message has had, in any order and while values are removed.
func TestCompanyIsExact(t *testing.T) {
	const fields = 7 // which have at most 35 groups
	for seed := range uint64(200) {
		random, e, all := rand.New(rand.NewPCG(seed, 0)), new(entry), &names{byText: map[string]*name{}}
		var want [fields][fields]bool
		nameOf := func(i int) string { return fmt.Sprintf("z%d.temp", i) }
		for _, end := range random.Perm(30) {
			var members []string
			chosen := random.Perm(fields)[:1+random.IntN(4)]
			for _, a := range chosen {
				members = append(members, fmt.Sprintf(`"z%d":{"temp":1}`, a))
				for b := range fields {
					want[a][b] = want[a][b] || slices.Contains(chosen, b)
				}
			}
			readings, _ := new(payload.Reader).Read("t", []byte("{"+strings.Join(members, ",")+"}"))
			e.add(all, stamp{end: uint64(end + 1)}, readings, false)
			e.noteCompany(readings)
			if gone := random.IntN(4 * fields); gone < fields {
				e.remove(all, func(v *fieldValue) bool { return v.name.text == nameOf(gone) })
				for i := range fields {
					want[gone][i], want[i][gone] = false, false
				}
			}
			for a := range fields {
				for b := range a {
					if got := e.cameTogether(e.find(nameOf(a), 0), e.find(nameOf(b), 0)); got != want[a][b] {
						t.Fatalf("seed %d: fields %d and %d came together: %t, want %t", seed, a, b, got, want[a][b])
					}
				}
			}
		}
	}
}
