package acl

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/internal/textfile"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
)

// Surroundings are what the rules can refer to on a node.
type Surroundings struct {
	// HasUser reports whether a user can log in; nil if there is no list of all users.
	HasUser func(name string) bool
	// Listeners are the names of all listeners; nil if they are unknown.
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
	for i := range rules.rules {
		rules.rules[i].eachDoubt(&on, func(where string, d doubt) {
			if w := where + ": " + d.text; !seen[w] {
				all, seen[w] = append(all, w), true
			}
		})
	}
	return all
}

// CheckNew is Warnings for a list that is to replace the stored one. It refuses a deny rule that may match nothing, and an
// allow rule that is surely wrong. It lets pass what the stored list has too, so that this blocks no other change.
func CheckNew(specs, stored []Spec, on Surroundings) error {
	known := map[string]int{}
	eachDoubt(stored, &on, func(_ int, r *rule, d doubt) { known[fmt.Sprint(r.deny, d.text)]++ })
	var err error
	eachDoubt(specs, &on, func(position int, r *rule, d doubt) {
		key := fmt.Sprint(r.deny, d.text)
		if known[key]--; known[key] < 0 && err == nil && (r.deny || !d.mayBeMeant) {
			err = fmt.Errorf("rule %d would not work: %s", position, d.text)
		}
	})
	return err
}

// SpecWarnings is Warnings for a list of rules. Each begins with the rule's position.
func SpecWarnings(specs []Spec, on Surroundings) (all []string) {
	eachDoubt(specs, &on, func(position int, _ *rule, d doubt) { all = append(all, fmt.Sprintf("rule %d: %s", position, d.text)) })
	for i := range specs {
		if first := Overruling(specs[:i], &specs[i]); first > 0 {
			all = append(all, fmt.Sprintf("rule %d: denies nothing, because rule %d allows its topics and comes first", i+1, first))
		}
	}
	return all
}

// Overruling returns the position of an earlier rule that allows all that a deny rule is about, 0 if there is none.
func Overruling(earlier []Spec, deny *Spec) int {
	if len(deny.Deny) == 0 || len(deny.Topics) == 0 {
		return 0
	}
	return 1 + slices.IndexFunc(earlier, func(r Spec) bool {
		lacksAction := func(action string) bool { return !slices.Contains(r.Allow, action) }
		lacksTopic := func(denied string) bool {
			return !slices.ContainsFunc(r.Topics, func(allowed string) bool { return topic.Covers(allowed, denied) })
		}
		return !slices.ContainsFunc(deny.Deny, lacksAction) && !slices.ContainsFunc(deny.Topics, lacksTopic) && reflect.DeepEqual(r, Spec{Allow: r.Allow, Topics: r.Topics})
	})
}

// doubt says why a rule may match nothing. The zero value is none.
type doubt struct {
	text string
	// mayBeMeant is false for the syntax of other programs, and true for what a real topic or name could have.
	mayBeMeant bool
}

func wrong(text string) doubt { return doubt{text, false} }

func odd(text string) doubt { return doubt{text, true} }

// eachDoubt skips invalid rules, which Compile refuses.
func eachDoubt(specs []Spec, on *Surroundings, f func(position int, r *rule, d doubt)) {
	for i := range specs {
		if r, err := specs[i].compile(); err == nil {
			r.eachDoubt(on, func(_ string, d doubt) { f(i+1, r, d) })
		}
	}
}

// eachDoubt is the one check for the rules of files, commands and the API.
func (r *rule) eachDoubt(on *Surroundings, f func(where string, d doubt)) {
	report := func(where, kind, text string, d doubt) {
		if d.text != "" {
			f(where, doubt{fmt.Sprintf("%s %q %s", kind, text, d.text), d.mayBeMeant})
		}
	}
	for _, filter := range r.filters {
		report(r.where, "topic", filter, r.filterDoubt(filter))
		if r.user != nil && *r.user == "" && !on.Anonymous {
			report(r.where, "topic", filter, odd(`is before the first "user" line, so it is for clients without a user name, which no listener accepts; "pattern" is for everybody`))
		}
	}
	if r.user != nil && *r.user != "" {
		report(r.userWhere, "user", *r.user, on.userDoubt(*r.user, true))
	}
	for _, name := range r.users {
		report(r.where, "user", name, on.userDoubt(name, false))
	}
	for _, name := range slices.Concat(r.clients, r.groups, r.certificates) {
		report(r.where, "name", name, nameDoubt(name))
	}
	for _, name := range r.listeners {
		if on.Listeners != nil && !strings.ContainsAny(name, "*%") && !slices.Contains(on.Listeners, name) {
			report(r.where, "listener", name, odd("does not exist; this node has "+strings.Join(on.Listeners, ", ")))
		}
	}
}

var (
	// foreignPlaceholder matches the placeholders of other brokers and of templates.
	foreignPlaceholder = lazyregexp.New(`\$\{[^}]*\}|\{\{[^}]*\}\}|%[UC]|(?i:[{<$%](user_?(name)?|client_?id)[}>%]?)`)
	clientPlaceholder  = lazyregexp.New(`%[uc]`)
	claimPlaceholder   = lazyregexp.New(`%\{[^}]*\}`)
)

// textDoubt says what is suspicious in a filter or a name.
func textDoubt(text string) doubt {
	if found := foreignPlaceholder.FindString(claimPlaceholder.ReplaceAllString(text, "")); found != "" {
		return wrong("has " + found + ", which is no placeholder here: write %u for the user name, %c for the Client Identifier")
	}
	if what := textfile.Lookalike(text); what != "" {
		return odd("has " + what + ", which is matched like any other character")
	}
	switch {
	case strings.ContainsRune(text, utf8.RuneError): // JSON decoders replace invalid bytes
		return wrong("has a character that was not UTF-8")
	case strings.TrimSpace(text) != text:
		return odd("begins or ends with a space, which is matched like any other character")
	case strings.HasPrefix(text, `"`) || strings.HasPrefix(text, "'"):
		return odd("is in quotes, which are matched like any other character")
	}
	return doubt{}
}

func (r *rule) filterDoubt(filter string) doubt {
	if d := textDoubt(filter); d.text != "" {
		return d
	}
	levels := strings.Split(filter, "/")
	isMosquitto := r.literal || r.pattern
	switch {
	case strings.Contains(filter, "*"), levels[len(levels)-1] == ">":
		return wrong("has a character that is no wildcard in MQTT: write + for one level, # for all further ones")
	case slices.ContainsFunc(levels, func(level string) bool { return strings.TrimSpace(level) != level }):
		return odd("has a space beside a /, which is matched like any other character")
	case strings.HasPrefix(filter, "$share/"):
		return wrong("does not match Shared Subscriptions: they are checked without $share/NAME/")
	case r.literal && clientPlaceholder.MatchString(filter):
		return wrong(`has %u or %c, which only "pattern" lines replace`)
	case isMosquitto && claimPlaceholder.MatchString(filter):
		return wrong("has %{…}, which only the rules of acl-rules replace")
	case isMosquitto && slices.Contains([]string{"read", "write", "readwrite", "deny"}, filter):
		return wrong("is read as a topic, because no topic follows it")
	case strings.HasPrefix(filter, "eq "):
		return wrong("begins with eq, which is matched like any other text")
	}
	return doubt{}
}

func nameDoubt(name string) doubt {
	switch {
	case name == "#" || name == "+" || strings.HasPrefix(name, "^"):
		return wrong("is matched literally: the only wildcard in names is *")
	case strings.HasSuffix(name, ".*"):
		return odd("is no regular expression: the only wildcard in names is *. Leave the dot out, or write .** if the names have it")
	}
	return textDoubt(name)
}

// userDoubt looks at the name in a "user" line of Mosquitto's format, or in users of YAML.
func (on *Surroundings) userDoubt(name string, isMosquitto bool) doubt {
	isPattern := strings.Contains(name, "*") || clientPlaceholder.MatchString(name)
	switch {
	case on.HasUser != nil && on.HasUser(name):
		return doubt{}
	case isMosquitto && (isPattern || name == "#"):
		return wrong(`is matched literally: "user" lines have no wildcards or placeholders, and "pattern" is for everybody`)
	case isMosquitto && strings.Contains(name, " #"):
		return wrong("includes the comment, which needs a line of its own")
	case nameDoubt(name).text != "":
		return nameDoubt(name)
	case on.HasUser != nil && !isPattern:
		return odd("is in no password file")
	}
	return doubt{}
}
