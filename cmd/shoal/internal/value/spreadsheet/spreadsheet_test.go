package spreadsheet

import (
	"regexp"
	"strings"
	"testing"
)

func TestNumbersKeepTheirDigits(t *testing.T) {
	for _, c := range []struct {
		n          float64
		text, want string
	}{
		{-3.5, "", "-3.5"}, {0, "", "0"}, {1799150000000, "", "1799150000000"}, {0.30000000000000004, "", "0.30000000000000004"},
		{1e-9, "", "1E-09"}, {-2e30, "", "-2E+30"}, {21, "21 °C", "21"}, {95.5, "95,5", "95.5"}, {1, "true", "1"}, {12, "12", "12"},
		{7, "007", `"'007"`}, {1799150000000001, "", `"'1799150000000001"`}, {89014103211118510720, "89014103211118510720", `"'89014103211118510720"`},
	} {
		if got := Number(c.n, c.text); got != c.want {
			t.Errorf("%v from %q becomes %s, want %s", c.n, c.text, got, c.want)
		}
	}
}

// FuzzShortcutKeepsEveryGuard begins with each word of the regular expressions, so a new one cannot be forgotten.
func FuzzShortcutKeepsEveryGuard(f *testing.F) {
	for _, word := range regexp.MustCompile(`[a-z]{3,}`).FindAllString(valueLike.String()+totalLike.String(), -1) {
		for _, text := range []string{word, word + " 1", word + " total", "'" + word} {
			f.Add(text)
			f.Add(strings.ToUpper(text))
		}
	}
	for _, text := range []string{"=1+1", "@SUM", " -1", "$ 5", "€5", "ſum", "(5)", `{"a":1}`, "plant/oven"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if isSurelyText(text) && looksLikeOther(text) {
			t.Errorf("%q gets no guard", text)
		}
	})
}
