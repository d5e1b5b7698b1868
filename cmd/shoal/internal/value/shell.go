package value

import (
	"regexp"
	"strings"
)

var plainShellWord = regexp.MustCompile(`^[\w./][\w./:,-]*$`)

// ShellWord quotes a text, if need be, for a command that an operator may paste into a shell.
func ShellWord(s string) string {
	if plainShellWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
