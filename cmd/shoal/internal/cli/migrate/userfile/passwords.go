package userfile

import (
	"errors"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// sniffBytes is how much of a file is searched for a header or a hash.
const sniffBytes = 64 << 10

// isPasswordFile reports whether one of the first lines is a user with a valid hash.
func isPasswordFile(text []byte) bool {
	for line := range strings.Lines(string(text[:min(len(text), sniffBytes)])) {
		if _, hash, ok := strings.Cut(line, ":"); ok && auth.CheckHash(strings.TrimSpace(hash)) == nil {
			return true
		}
	}
	return false
}

// secretKey matches a line such as "password: x" or "hash = x".
var secretKey = lazyregexp.New(`(?im)^[- \t]*(pass|passwd|password|secret|hash|password[-_]?hash)(: | *= *)[^\s,;|]+ *$`)

// hasSecretKey reports whether a file has its passwords as values of a key. Above a table with several
// columns, such a line is only a remark.
func hasSecretKey(text []byte) bool {
	head := text[:min(len(text), sniffBytes)]
	if !secretKey.Match(head) {
		return false
	}
	h, _ := findHeader(string(head), nil)
	return h.known < 2
}

// readPasswordFile reads the lines user:hash of Mosquitto and of "shoal user -f".
func readPasswordFile(c *collector, text string) {
	c.Format = "a password file"
	u := User{}
	for line := range strings.Lines(text) {
		u.Line++
		if c.err != nil {
			return
		}
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, hash, ok := strings.Cut(line, ":")
		if !ok { // the line may be a password, so it is not quoted
			c.refuse(u.Line, "", errors.New("want user:hash"))
			continue
		}
		u.Name, u.Hashes = strings.TrimSpace(name), []string{strings.TrimSpace(hash)}
		c.add(u, nil)
	}
}
