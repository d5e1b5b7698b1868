package textfile

import (
	"fmt"
	"strings"
	"unicode"
)

// Lookalike names the first character of text that looks like a space, a quote or a hyphen but is
// none, or that cannot be seen: "a no-break space (U+00A0)". Word processors and web pages put them
// into what people copy. The result is empty if there is none.
func Lookalike(text string) string {
	for _, r := range text {
		var name string
		switch {
		case r < 0x80:
			continue
		case r == 0xa0 || r == 0x202f || r == 0x2007:
			name = "a no-break space"
		case unicode.IsSpace(r):
			name = "a typographic space"
		case strings.ContainsRune("‘’‚‛“”„‟«»", r):
			name = "a typographic quote"
		case strings.ContainsRune("‐‑‒–—−", r):
			name = "a typographic dash"
		case strings.ContainsRune("：，＃／＝", r):
			name = "a full-width sign"
		case unicode.Is(unicode.Cf, r):
			name = "an invisible character"
		default:
			continue
		}
		return fmt.Sprintf("%s (%U)", name, r)
	}
	return ""
}
