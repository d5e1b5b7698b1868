package acl

import (
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

// A filter may have placeholders for names: %c is the Client Identifier, %u the user name,
// %{x} the claim x.

// hasPlaceholders reports whether a filter may have placeholders.
func hasPlaceholders(filter string) bool { return strings.Contains(filter, "%") }

// checkPlaceholders refuses invalid placeholders, and filters that are invalid with any name.
func checkPlaceholders(filter string) error {
	plain, _ := expand(filter, false, func(string) string { return "x" })
	return topic.ValidateFilter(plain)
}

// expansion is the result of expand.
type expansion int

const (
	expanded    expansion = iota
	nameMissing           // the client has no such name, so the filter does not exist for it
	nameUnsafe            // with its name the filter would match other clients' topics
)

// expand replaces the placeholders of a filter with names. In Mosquitto's files only names with
// + or # are unsafe, as in Mosquitto itself.
func expand(filter string, mosquitto bool, name func(placeholder string) string) (string, expansion) {
	if !hasPlaceholders(filter) {
		return filter, expanded
	}
	bad := "+#/\x00"
	if mosquitto {
		bad = "+#\x00"
	}
	var b strings.Builder
	for {
		before, rest, more := strings.Cut(filter, "%")
		b.WriteString(before)
		if !more {
			return b.String(), expanded
		}
		placeholder := ""
		switch {
		case strings.HasPrefix(rest, "c"), strings.HasPrefix(rest, "u"):
			placeholder, filter = rest[:1], rest[1:]
		case strings.HasPrefix(rest, "{") && !mosquitto && strings.Contains(rest, "}"):
			placeholder, filter, _ = strings.Cut(rest[1:], "}")
			placeholder = "{" + placeholder
		default: // an ordinary percent sign
			b.WriteByte('%')
			filter = rest
			continue
		}
		n := name(placeholder)
		if n == "" {
			return "", nameMissing
		}
		if strings.ContainsAny(n, bad) || b.Len() == 0 && n[0] == '$' {
			return "", nameUnsafe
		}
		b.WriteString(n)
	}
}

// placeholderValues returns a function that returns the client's name for a placeholder.
func placeholderValues(c *access.Client) func(string) string {
	return func(placeholder string) string {
		switch placeholder {
		case "c":
			return c.ID
		case "u":
			return c.Identity.Username
		}
		return c.Identity.Claims[placeholder[1:]]
	}
}
