package mosquitto

import (
	"cmp"
	"os"
	"slices"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// security says who may connect, and do what: on all listeners, or on one.
type security struct {
	anonymous        *bool // nil if no line says it
	requiresID       bool
	passwords, rules string
	plugins          []*plugin
	// checksRetained is the line check_retain_source true, which holds for all listeners.
	checksRetained *setting
}

// securityOf returns what a setting belongs to: the current listener with per_listener_settings, and
// all listeners otherwise.
func (c *conversion) securityOf(s *setting) *security {
	if c.perListener {
		return &c.listenerOf(s).security
	}
	return &c.security
}

// ofSecurity makes an apply for a setting that per_listener_settings has to be above.
func ofSecurity(f func(*conversion, *security, *setting) error) apply {
	return func(c *conversion, s *setting) error {
		c.secured = cmp.Or(c.secured, s)
		return f(c, c.securityOf(s), s)
	}
}

func perListenerSettings(c *conversion, s *setting) error {
	per, err := s.truth()
	if per && !c.perListener && c.secured != nil {
		return s.errorf("has to be above %s in line %d of %s", c.secured.key, c.secured.line, printable(c.secured.file))
	}
	c.perListener = c.perListener || per
	return err
}

func allowAnonymous(_ *conversion, y *security, s *setting) error {
	allow, err := s.truth()
	y.anonymous = &allow
	return err
}

func allowEmptyClientID(c *conversion, s *setting) error {
	allow, err := s.truth()
	c.securityOf(s).requiresID = !allow
	return err
}

func checkRetainSource(c *conversion, s *setting) error {
	check, err := s.truth()
	if c.security.checksRetained = nil; check {
		c.security.checksRetained = s
	}
	return err
}

// convertSecurity gives the item the users and rules of the listener.
func (c *conversion) convertSecurity(l *listener, item *config.Listener) {
	anonymous := c.localOnly
	if said := cmp.Or(l.security.anonymous, c.security.anonymous); said != nil {
		anonymous = *said
	}
	// Mosquitto asks in this order, and the first file decides.
	var passwords, rules []string
	for _, y := range []*security{&c.security, &l.security} {
		for _, p := range y.plugins {
			passwords, rules = append(passwords, p.passwords), append(rules, p.rules)
			if v, text := p.difference(); text != "" {
				l.remarks.add(v, p.from, "%s", text)
				anonymous = anonymous && v != closing // the plugin may have refused or limited them
			}
		}
		passwords, rules = append(passwords, y.passwords), append(rules, y.rules)
	}
	item.AllowAnonymous, item.ACLFile = &anonymous, l.firstFile(rules)
	if name := l.certificateName(); name != "" { // Mosquitto then asks for no password
		item.Authentication = []config.Authentication{{Certificate: &config.Certificate{Username: name}}}
	} else {
		item.PasswordFile = l.firstFile(passwords)
	}
	c.convertDynamicSecurity(l, item)

	switch {
	case l.usernameAsID:
		item.ClientID = "username"
	case c.security.requiresID || l.security.requiresID:
		item.ClientID = "required"
	}
	switch {
	case item.Authenticates():
		if c.localOnly && anonymous {
			l.remarks.add(note, l.from, "without a listener line Mosquitto lets anonymous clients in. Remove allow-anonymous before other hosts can connect")
		}
	case l.usernameAsID:
		l.remarks.add(closing, l.from, "the listener is closed: use_username_as_clientid needs user names, and Shoal trusts only those that it has authenticated. Add password-file")
	case anonymous && item.ACLFile != "" && mayNameUsers(item.ACLFile):
		l.remarks.add(blocker, l.from, "without a password file, Mosquitto trusts every user name. Shoal treats all clients as anonymous, so user lines and %%u in %s would allow nothing. Add password-file", item.ACLFile)
	}
}

// firstFile returns the first of the names that is not empty.
func (l *listener) firstFile(names []string) string {
	first := cmp.Or(names...)
	for _, name := range names {
		if name != "" && name != first {
			l.remarks.add(note, l.from, "%s is left out, because Mosquitto lets %s decide", name, first)
		}
	}
	return first
}

var userRule = lazyregexp.New(`(?m)^\s*(user\s|pattern\s.*%u)`)

// mayNameUsers reports whether an ACL file has rules for users, or cannot be read.
func mayNameUsers(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // reading a pipe would wait
		return true
	}
	text, err := filewatch.ReadText(path)
	return err != nil || userRule.Match(text)
}

// checkReachable reports the listeners that refuse everybody. A node does not start if all do.
func (c *conversion) checkReachable(all []*listener, items []config.Listener) {
	if len(all) == 0 {
		c.report(blocker, c.whole(), "there is no listener for MQTT: set mqtt-addr")
	}
	var refusing []*listener
	for i, l := range all {
		if !*items[i].AllowAnonymous && !items[i].Authenticates() && !l.remarks.closes() {
			refusing = append(refusing, l)
		}
	}
	v := note
	if len(refusing) == len(all) {
		v = blocker
	}
	for _, l := range refusing {
		l.remarks.add(v, l.from, "nobody can connect here, as with Mosquitto 2: there is neither a password file nor allow_anonymous true. Set password-file, or allow-anonymous: true to let everybody in")
	}
}

// checkRetainSource reports check_retain_source, which means nothing without rules.
func (c *conversion) checkRetainSource(items []config.Listener) {
	if s := c.security.checksRetained; s != nil && slices.ContainsFunc(items, func(l config.Listener) bool { return l.HasRules() }) {
		c.remarks.add(closing, s, "all listeners are closed, because Shoal still delivers a retained message after its publisher has lost the right to the topic. Remove this line if shoal retained delete is enough for you")
	}
}

// noteWideFilters says what it costs that Shoal checks the rules at delivery, and Mosquitto before it queues.
func (c *conversion) noteWideFilters(items []config.Listener) {
	if slices.ContainsFunc(items, func(l config.Listener) bool { return l.ACLFile != "" }) {
		c.report(note, c.whole(), "a persistent session that subscribes to more than it may read costs CPU time for each denied message. If there are thousands, narrow their filters (docs/acl.md)")
	}
}
