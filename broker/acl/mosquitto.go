package acl

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/internal/textfile"
	"github.com/shoalmq/shoal/broker/topic"
)

// ParseMosquitto reads Mosquitto's acl_file; name is used in errors and the log. The rules
// have the same meaning as in Mosquitto 2.0:
//
//   - "topic" lines before the first "user" line apply to clients without a user name, later
//     ones to the user named last;
//   - for each user, all "deny" lines come before the others, wherever they are in the file.
//     After them come the "pattern" lines, which apply to everybody, again with "deny" first;
//   - what no line allows is denied.
//
// There is one difference: a subscription that can never receive anything is refused.
// Mosquitto grants it, but delivers nothing either.
func ParseMosquitto(name string, data []byte) (*Rules, error) {
	var p mosquittoFile
	var errs []error
	n := 0
	for line := range bytes.Lines(data) {
		n++
		if err := p.parseLine(fmt.Sprintf("%s:%d", name, n), strings.TrimSpace(string(line))); err != nil && len(errs) < 10 {
			errs = append(errs, fmt.Errorf("line %d: %w", n, err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	r := &Rules{}
	for _, part := range [][]rule{p.denials, p.allowed, p.patternDenials, p.patterns} {
		r.rules = append(r.rules, part...)
	}
	return r, nil
}

// mosquittoFile is the state while a file is read.
type mosquittoFile struct {
	user, userWhere                            string // empty for clients without one
	denials, allowed, patternDenials, patterns []rule
}

func (p *mosquittoFile) parseLine(where, text string) error {
	if text == "" || text[0] == '#' {
		return nil
	}
	if _, rest, has := strings.Cut(text, "#"); has && strings.ContainsRune(rest, utf8.RuneError) { // no comment ends a line here
		return textfile.ErrNotUTF8
	}
	word, rest := cutWord(text)
	switch strings.ToLower(word) {
	case "user":
		if rest == "" {
			return errors.New("user: want a name")
		}
		p.user, p.userWhere = rest, where
		return nil
	case "topic", "pattern":
		return p.parseTopic(where, strings.EqualFold(word, "pattern"), rest)
	case "rules:", "default:":
		return fmt.Errorf("%q: want user, topic or pattern; a file in YAML is for acl-rules", word)
	}
	return fmt.Errorf("want user, topic or pattern%s", overlooked(word))
}

// cutWord returns the first word and the rest. Tabs and no-break spaces separate words too.
func cutWord(text string) (word, rest string) {
	if i := strings.IndexFunc(text, unicode.IsSpace); i >= 0 {
		return text[:i], strings.TrimSpace(text[i:])
	}
	return text, ""
}

// quoted returns text for an error, with the name of a character that people would overlook.
func quoted(text string) string {
	if what := textfile.Lookalike(text); what != "" {
		return fmt.Sprintf("%q has %s", text, what)
	}
	return fmt.Sprintf("%q", text)
}

// overlooked is the end of an error about text that may be a secret, as in a file that was named by mistake. It tells only
// of a character that people would overlook.
func overlooked(text string) string {
	if what := textfile.Lookalike(text); what != "" {
		return "; it has " + what
	}
	return ""
}

// parseTopic reads the part after the word "topic" or "pattern": an access type, readwrite if it
// is missing, and a filter, which may contain spaces.
func (p *mosquittoFile) parseTopic(where string, pattern bool, rest string) error {
	word, filter := cutWord(rest)
	access := strings.ToLower(word)
	r := rule{where: where, pattern: pattern}
	switch {
	case filter == "":
		r.publish, r.receive, filter = true, true, rest
	case access == "readwrite":
		r.publish, r.receive = true, true
	case access == "read":
		r.receive = true
	case access == "write":
		r.publish = true
	case access == "deny":
		r.deny, r.publish, r.receive = true, true, true
	default: // the filter contains a space after its first word
		return fmt.Errorf("want read, write, readwrite or deny before the topic%s", overlooked(word))
	}
	if filter == "" {
		return errors.New("want a topic")
	}
	check := topic.ValidateFilter
	if pattern {
		check = checkPlaceholders
	}
	if err := check(filter); err != nil {
		if strings.Contains(filter, " #") || strings.Contains(filter, "\t#") {
			return fmt.Errorf("topic: %w; a comment needs a line of its own", err)
		}
		return fmt.Errorf("topic: %w%s", err, overlooked(filter))
	}
	r.filters = []string{filter}
	if pattern {
		p.add(&p.patternDenials, &p.patterns, r)
		return nil
	}
	user := p.user
	r.user, r.userWhere, r.literal = &user, p.userWhere, true
	p.add(&p.denials, &p.allowed, r)
	return nil
}

func (p *mosquittoFile) add(denials, allowed *[]rule, r rule) {
	if r.deny {
		*denials = append(*denials, r)
	} else {
		*allowed = append(*allowed, r)
	}
}
