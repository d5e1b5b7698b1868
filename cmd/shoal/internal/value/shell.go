package value

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

var plainShellWord = lazyregexp.New(`^[\w./][\w./:,+-]*$`)

// ShellWord quotes a text, if need be, so that any POSIX shell reads it as one word.
func ShellWord(s string) string {
	if plainShellWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// VisibleShellWord is ShellWord for a name that a client has chosen, in a command that an operator copies from a
// screen. Characters that cannot be seen would not be copied, so it writes them as escapes that bash and zsh know.
func VisibleShellWord(name string) string {
	if utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return ShellWord(name)
	}
	var b strings.Builder
	for _, c := range []byte(name) {
		switch i := strings.IndexByte("\t\n\r", c); {
		case i >= 0:
			b.WriteString(`\` + "tnr"[i:i+1])
		case c < ' ' || c > '~' || c == '\'' || c == '\\':
			fmt.Fprintf(&b, `\x%02x`, c)
		default:
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}
