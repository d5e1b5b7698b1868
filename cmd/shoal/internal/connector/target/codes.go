package target

import (
	"fmt"
	"strings"
)

// Codes is the key codes of a target. It overrides what the target's error codes mean for a message.
type Codes struct {
	Delivered []string `yaml:"delivered,omitempty" doc:"codes which mean that the target has the message already"`
	SetAside  []string `yaml:"set-aside,omitempty" doc:"codes at which the message is set aside"`
	Retry     []string `yaml:"retry,omitempty" doc:"codes at which the connector waits and tries again"`
}

// Verdict is what an error code means for a message. Its value is the key in Codes.
type Verdict string

// With Unlisted, the target's own rule applies.
const (
	Unlisted  Verdict = ""
	Delivered Verdict = "delivered"
	SetAside  Verdict = "set-aside"
	Retry     Verdict = "retry"
)

// all yields the patterns in upper case.
func (c *Codes) all(yield func(string, Verdict) bool) {
	if c == nil {
		return
	}
	verdicts := []Verdict{Delivered, SetAside, Retry}
	for i, list := range [][]string{c.Delivered, c.SetAside, c.Retry} {
		for _, pattern := range list {
			if !yield(strings.ToUpper(strings.TrimSpace(pattern)), verdicts[i]) {
				return
			}
		}
	}
}

// Validate checks each entry, in upper case, with isCode. want describes a valid one. c may be nil.
func (c *Codes) Validate(isCode func(string) bool, want string) error {
	seen := map[string]Verdict{}
	for pattern, verdict := range c.all {
		if !isCode(pattern) {
			return fmt.Errorf("codes: %s: %.60q: want %s", verdict, pattern, want)
		}
		if other := seen[pattern]; other != Unlisted && other != verdict {
			return fmt.Errorf("codes: %s is in both %s and %s; keep one", pattern, other, verdict)
		}
		seen[pattern] = verdict
	}
	return nil
}

// Lookup returns the verdict for a code. Each x at the end of an entry stands for any character, as in 5xx,
// and the entry with the fewest of them counts. c may be nil.
func (c *Codes) Lookup(code string) Verdict {
	code = strings.ToUpper(code)
	best, longest := Unlisted, -1
	for pattern, verdict := range c.all {
		if prefix := strings.TrimRight(pattern, "X"); len(pattern) == len(code) && len(prefix) > longest && strings.HasPrefix(code, prefix) {
			best, longest = verdict, len(prefix)
		}
	}
	return best
}
