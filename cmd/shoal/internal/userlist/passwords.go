package userlist

import (
	"errors"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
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
