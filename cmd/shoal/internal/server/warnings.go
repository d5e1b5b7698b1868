package server

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// warningChecks find what is valid in a configuration and its files, but probably a mistake. They skip
// unreadable files, because the code that opens those reports the error.
var warningChecks = []func(*config.Config) []string{(*config.Config).Warnings, userAndRuleWarnings, certificateWarnings, crlWarnings, watchWarnings}

// maxWarnings keeps a generated file with one mistake in each line from filling the log.
const maxWarnings = 50

// Warn logs the warnings about a configuration, for serve and for config check.
func Warn(c *config.Config, log *slog.Logger) {
	for _, check := range warningChecks {
		all := check(c)
		for _, text := range all[:min(len(all), maxWarnings)] {
			log.Warn(text)
		}
		if len(all) > maxWarnings {
			log.Warn("further warnings of this kind are left out", "count", len(all)-maxWarnings)
		}
	}
}

// passwordFiles returns the files with the users of a listener, and whether it has no other users.
func passwordFiles(c *config.Config, l *config.Listener) (files []string, hasNoOthers bool) {
	first, parts := c.PasswordFile, c.Authentication
	if l.Authenticates() {
		first, parts = l.PasswordFile, l.Authentication
	}
	if first != "" {
		files = append(files, first)
	}
	hasNoOthers = first != "" || len(parts) > 0
	for i := range parts {
		file, hasOthers := methodOf(&parts[i]).users(&parts[i])
		if hasNoOthers = hasNoOthers && !hasOthers; file != "" {
			files = append(files, file)
		}
	}
	return files, hasNoOthers
}

// userLists has the users of each password file that was read; nil if it could not be read.
type userLists map[string]map[string]bool

// hasUser returns acl.Surroundings.HasUser for some listeners.
func (u userLists) hasUser(c *config.Config, listeners []*config.Listener) func(string) bool {
	var lists []map[string]bool
	isComplete := true
	for _, l := range listeners {
		files, hasNoOthers := passwordFiles(c, l)
		isComplete = isComplete && hasNoOthers
		for _, path := range files {
			if _, isRead := u[path]; !isRead {
				u[path] = readUsers(path)
			}
			lists, isComplete = append(lists, u[path]), isComplete && u[path] != nil
		}
	}
	if !isComplete || len(lists) == 0 {
		return nil
	}
	return func(name string) bool {
		return slices.ContainsFunc(lists, func(users map[string]bool) bool { return users[name] })
	}
}

func readUsers(path string) map[string]bool {
	f, err := auth.ReadUserFile(path, false)
	if err != nil {
		return nil
	}
	users := map[string]bool{}
	for _, u := range f.Users() {
		users[u.Name] = true
	}
	if len(users) == 0 && auth.NewPasswords(path).Load() != nil { // the file is not a password file
		return nil
	}
	return users
}

func userAndRuleWarnings(c *config.Config) (all []string) {
	type ruleFile struct{ mosquitto, yaml string }
	var order []ruleFile
	var every []*config.Listener
	var names []string
	listenersOf := map[ruleFile][]*config.Listener{}
	for i := range c.AllListeners {
		l, file := &c.AllListeners[i], ruleFile{c.ACLFile, c.ACLRules}
		if l.HasRules() {
			file = ruleFile{l.ACLFile, l.ACLRules}
		}
		if listenersOf[file] == nil && file != (ruleFile{}) {
			order = append(order, file)
		}
		every, names, listenersOf[file] = append(every, l), append(names, l.Name), append(listenersOf[file], l)
	}
	users := userLists{}
	if has := users.hasUser(c, every); has != nil {
		for _, name := range slices.Sorted(maps.Keys(c.Limits.Users)) {
			if !has(name) {
				all = append(all, fmt.Sprintf("limits: users: %q is in no password file", name))
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(users)) {
		if users[path] != nil && len(users[path]) == 0 {
			all = append(all, path+": has no users; add one with shoal user add")
		}
	}
	for _, file := range order {
		parse := acl.ParseMosquitto
		if file.yaml != "" {
			parse = acl.ParseYAML
		}
		rules := acl.NewSet(cmp.Or(file.yaml, file.mosquitto), parse, slog.New(slog.DiscardHandler))
		if rules.Load() != nil {
			continue
		}
		all = append(all, rules.Warnings(acl.Surroundings{
			HasUser: users.hasUser(c, listenersOf[file]), Listeners: names,
			Anonymous: slices.ContainsFunc(listenersOf[file], func(l *config.Listener) bool { return *l.AllowAnonymous }),
		})...)
	}
	return all
}

// expiryWarningTime is how long before its expiry a certificate causes a warning. For a short-lived
// certificate, it is a sixth of the lifetime.
const expiryWarningTime = 14 * 24 * time.Hour

// renewalTime returns from when a certificate causes warnings.
func renewalTime(c *x509.Certificate) time.Time { return lastStretch(c, expiryWarningTime) }

// lastStretch returns when a certificate has the given time left, or a sixth of its lifetime if that is less.
func lastStretch(c *x509.Certificate, most time.Duration) time.Time {
	return c.NotAfter.Add(-min(most, c.NotAfter.Sub(c.NotBefore)/6))
}

// certificatesIn returns those of a file that can be read.
func certificatesIn(path string) (list []*x509.Certificate) {
	text, _ := filewatch.ReadPEM(path)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, cert)
		}
	}
	return list
}

// certificateWarnings checks the certificates that clients see. The watcher warns about expired ones.
func certificateWarnings(c *config.Config) (all []string) {
	paths := []string{c.HTTPTLSCert}
	for _, l := range c.AllListeners {
		if l.TLS != nil {
			paths = append(paths, l.TLS.Cert)
		}
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		for _, cert := range certificatesIn(path) {
			if now := time.Now(); now.Before(cert.NotAfter) && now.After(renewalTime(cert)) {
				all = append(all, fmt.Sprintf("%s: the certificate of %q expires on %s", path, cert.Subject, cert.NotAfter.Format(time.RFC3339)))
			} else if now.Before(cert.NotBefore) {
				all = append(all, fmt.Sprintf("%s: the certificate of %q is not valid before %s", path, cert.Subject, cert.NotBefore.Format(time.RFC3339)))
			}
		}
	}
	return all
}

func crlWarnings(c *config.Config) (all []string) {
	seen := map[string]bool{}
	for _, l := range c.AllListeners {
		if l.TLS != nil && l.TLS.CRL != "" && !seen[l.TLS.CRL] {
			all, seen[l.TLS.CRL] = append(all, listener.OutdatedLists(l.TLS.CRL)...), true
		}
	}
	return all
}
