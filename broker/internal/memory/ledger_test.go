package memory

import (
	"testing"

	"pgregory.net/rapid"
)

// Whatever is noted, in whatever order: ledger and account agree, the ledger knows each kind to
// within reportThresholdBytes, and nothing stays.
func TestAccount(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l Ledger
		var a Account
		var held int
		var moves [numReportKinds]int
		size := rapid.IntRange(0, 3*reportThresholdBytes)
		t.Repeat(map[string]func(*rapid.T){
			"hold": func(t *rapid.T) {
				n := size.Draw(t, "bytes")
				held += n
				a.Hold(&l, Aliases, n)
			},
			"keep": func(t *rapid.T) {
				kind := Packets + Kind(rapid.IntRange(0, int(numKeepKinds)-1).Draw(t, "kind"))
				n := size.Draw(t, "bytes")
				a.Keep(&l, kind, n)
				if a.Kept(kind) != n || l[kind].Load() != int64(n) {
					t.Fatalf("%s: %d are kept, the ledger has %d, want %d", Names[kind], a.Kept(kind), l[kind].Load(), n)
				}
			},
			"report": func(t *rapid.T) {
				kind := Kind(rapid.IntRange(0, int(numReportKinds)-1).Draw(t, "kind"))
				moves[kind] = size.Draw(t, "bytes")
				a.Report(&l, kind, moves[kind])
			},
			"": func(t *rapid.T) {
				if int64(a.Sum()) != l.Sum() {
					t.Fatalf("the account has %d, the ledger %d", a.Sum(), l.Sum())
				}
				for kind, n := range moves {
					if d := n - a.Reported(Kind(kind)); d > reportThresholdBytes || d < -reportThresholdBytes || n == 0 && d != 0 {
						t.Fatalf("%s: the ledger knows of %d, there are %d", Names[kind], a.Reported(Kind(kind)), n)
					}
				}
			},
		})
		a.Hold(&l, Aliases, -held)
		a.Close(&l)
		if l.Sum() != 0 || a.Sum() != 0 {
			t.Fatalf("%d bytes are left in the ledger, %d in the account", l.Sum(), a.Sum())
		}
	})
}
