package acl

import (
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

// A filter may have placeholders for names: %c is the Client Identifier, %u the user name,
// %{x} the claim x.

// hasPlaces reports whether a filter may have placeholders.
func hasPlaces(filter string) bool { return strings.Contains(filter, "%") }

// checkPlaces refuses invalid placeholders, and filters that are invalid with any name.
func checkPlaces(filter string) error {
	plain, _ := fill(filter, false, func(string) string { return "x" })
	return topic.ValidateFilter(plain)
}

// filling is the result of fill.
type filling int

const (
	filled  filling = iota
	missing         // the client has no such name, so the filter does not exist for it
	unsafe          // with its name the filter would match other clients' topics
)

// fill replaces the placeholders of a filter with names. In Mosquitto's files only names with
// + or # are unsafe, as in Mosquitto itself.
func fill(filter string, mosquitto bool, name func(place string) string) (string, filling) {
	if !hasPlaces(filter) {
		return filter, filled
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
			return b.String(), filled
		}
		place := ""
		switch {
		case strings.HasPrefix(rest, "c"), strings.HasPrefix(rest, "u"):
			place, filter = rest[:1], rest[1:]
		case strings.HasPrefix(rest, "{") && !mosquitto && strings.Contains(rest, "}"):
			place, filter, _ = strings.Cut(rest[1:], "}")
			place = "{" + place
		default: // an ordinary percent sign
			b.WriteByte('%')
			filter = rest
			continue
		}
		n := name(place)
		if n == "" {
			return "", missing
		}
		if strings.ContainsAny(n, bad) || b.Len() == 0 && n[0] == '$' {
			return "", unsafe
		}
		b.WriteString(n)
	}
}

// nameOf returns a function that returns the client's name for a placeholder.
func nameOf(c *access.Client) func(string) string {
	return func(place string) string {
		switch place {
		case "c":
			return c.ID
		case "u":
			return c.Identity.Username
		}
		return c.Identity.Claims[place[1:]]
	}
}
