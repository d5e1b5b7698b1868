package topic

import (
	"strings"
	"testing"
	"unicode"
)

func isUnwanted(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Noncharacter_Code_Point, r)
}

func TestIsControlEveryCharacter(t *testing.T) {
	for r := range unicode.MaxRune + 1 {
		if IsControl(r) != isUnwanted(r) {
			t.Errorf("%U: %t", r, IsControl(r))
		}
	}
}

func FuzzFindControl(f *testing.F) {
	for _, s := range []string{"", "a/b ~", "a\r", "\x7f", "ä\u0085", "\u00a0\ufeff\ufffd", "温\ufdd0", "😀\U0010ffff", "\xc2", "\xe0\x80\t"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		at := strings.IndexFunc(s, isUnwanted)
		r, found := FindControl([]byte(s))
		if found != (at >= 0) || found != HasControl(s) || found && !strings.HasPrefix(s[at:], string(r)) {
			t.Errorf("%q: %U, %t; want the character at %d", s, r, found, at)
		}
	})
}

func BenchmarkFindControl(b *testing.B) {
	for b.Loop() {
		HasControl("plant/line-12/oven-7/temperature")
	}
}
