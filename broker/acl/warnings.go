package acl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// Surroundings are what the rules can refer to on a node.
type Surroundings struct {
	// HasUser reports whether a user can log in; nil if there is no list of all users.
	HasUser func(name string) bool
	// Listeners are the names of all listeners.
	Listeners []string
	// Anonymous is true if a listener accepts clients without a user name.
	Anonymous bool
}

// Warnings returns what is valid in the file but probably not meant: most of all, rules that can
// match nothing. Each begins with the file and the line.
func (s *Set) Warnings(on Surroundings) (all []string) {
	rules := s.rules.Load()
	if s.path != "" && len(rules.rules) == 0 && !rules.allow {
		return []string{s.path + ": has no rules, so no client may publish or subscribe"}
	}
	seen := map[string]bool{}
	warn := func(where, kind, text, warning string) {
		if w := fmt.Sprintf("%s: %s %q %s", where, kind, text, warning); warning != "" && !seen[w] {
			all, seen[w] = append(all, w), true
		}
	}
	for i := range rules.rules {
		r := &rules.rules[i]
		for _, f := range r.filters {
			warn(r.where, "topic", f, r.filterWarning(f))
			if r.user != nil && *r.user == "" && !on.Anonymous {
				warn(r.where, "topic", f, `is before the first "user" line, so it is for clients without a user name, which no listener accepts; "pattern" is for everybody`)
			}
		}
		if r.user != nil && *r.user != "" {
			warn(r.userWhere, "user", *r.user, on.userWarning(*r.user, true))
		}
		for _, name := range r.users {
			warn(r.where, "user", name, on.userWarning(name, false))
		}
		for _, name := range slices.Concat(r.clients, r.groups, r.certificates) {
			warn(r.where, "name", name, nameWarning(name))
		}
		for _, name := range r.listeners {
			if !strings.ContainsAny(name, "*%") && !slices.Contains(on.Listeners, name) {
				warn(r.where, "listener", name, "does not exist; this node has "+strings.Join(on.Listeners, ", "))
			}
		}
	}
	return all
}

var (
	// foreignPlaceholder matches the placeholders of other brokers and of templates.
	foreignPlaceholder = regexp.MustCompile(`\$\{[^}]*\}|\{\{[^}]*\}\}|%[UC]|(?i:[{<$%](user_?(name)?|client_?id)[}>%]?)`)
	clientPlaceholder  = regexp.MustCompile(`%[uc]`)
	claimPlaceholder   = regexp.MustCompile(`%\{[^}]*\}`)
)

// textWarning says what is suspicious in a filter or a name, or returns "".
func textWarning(text string) string {
	if found := foreignPlaceholder.FindString(claimPlaceholder.ReplaceAllString(text, "")); found != "" {
		return "has " + found + ", which is no placeholder here: write %u for the user name, %c for the Client Identifier"
	}
	if what := textfile.Lookalike(text); what != "" {
		return "has " + what + ", which is matched like any other character"
	}
	switch {
	case strings.TrimSpace(text) != text:
		return "begins or ends with a space, which is matched like any other character"
	case strings.HasPrefix(text, `"`) || strings.HasPrefix(text, "'"):
		return "is in quotes, which are matched like any other character"
	}
	return ""
}

func (r *rule) filterWarning(filter string) string {
	if warning := textWarning(filter); warning != "" {
		return warning
	}
	levels := strings.Split(filter, "/")
	isMosquitto := r.literal || r.pattern
	switch {
	case strings.Contains(filter, "*"), levels[len(levels)-1] == ">":
		return "has a character that is no wildcard in MQTT: write + for one level, # for all further ones"
	case slices.ContainsFunc(levels, func(level string) bool { return strings.TrimSpace(level) != level }):
		return "has a space beside a /, which is matched like any other character"
	case strings.HasPrefix(filter, "$share/"):
		return "does not match Shared Subscriptions: they are checked without $share/NAME/"
	case r.literal && clientPlaceholder.MatchString(filter):
		return `has %u or %c, which only "pattern" lines replace`
	case isMosquitto && claimPlaceholder.MatchString(filter):
		return "has %{…}, which only the rules of acl-rules replace"
	case isMosquitto && slices.Contains([]string{"read", "write", "readwrite", "deny"}, filter):
		return "is read as a topic, because no topic follows it"
	case strings.HasPrefix(filter, "eq "):
		return "begins with eq, which is matched like any other text"
	}
	return ""
}

func nameWarning(name string) string {
	if name == "#" || name == "+" || strings.HasPrefix(name, "^") || strings.HasSuffix(name, ".*") {
		return "is matched literally: the only wildcard in names is *"
	}
	return textWarning(name)
}

// userWarning looks at the name in a "user" line of Mosquitto's format, or in users of YAML.
func (on *Surroundings) userWarning(name string, isMosquitto bool) string {
	isPattern := strings.Contains(name, "*") || clientPlaceholder.MatchString(name)
	switch {
	case on.HasUser != nil && on.HasUser(name):
		return ""
	case isMosquitto && (isPattern || name == "#"):
		return `is matched literally: "user" lines have no wildcards or placeholders, and "pattern" is for everybody`
	case isMosquitto && strings.Contains(name, " #"):
		return "includes the comment, which needs a line of its own"
	case nameWarning(name) != "":
		return nameWarning(name)
	case on.HasUser != nil && !isPattern:
		return "is in no password file"
	}
	return ""
}
