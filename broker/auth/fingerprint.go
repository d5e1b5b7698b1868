package auth

import (
	"crypto/x509"
	"fmt"

	"github.com/shoalmq/shoal/broker/access"
)

// Fingerprint stands for the users that are in force.
func (p *Passwords) Fingerprint() access.Fingerprint {
	f := p.users.Load()
	if f.fingerprint.Load() == nil {
		f.fingerprint.Store(fingerprintUsers(f.users, func(e entry) string { return e.text }))
	}
	return *f.fingerprint.Load()
}

// Fingerprint stands for the users that are in force.
func (s *SCRAM) Fingerprint() access.Fingerprint {
	f := s.users.Load()
	if f.fingerprint.Load() == nil {
		f.fingerprint.Store(fingerprintUsers(f.users, func(u *scramUser) string { return string(u.StoredKey) }))
	}
	return *f.fingerprint.Load()
}

func fingerprintUsers[U any](users map[string]U, hashOf func(U) string) *access.Fingerprint {
	names, lines := make([]string, 0, len(users)), make([]string, 0, len(users))
	for name, u := range users {
		names, lines = append(names, name), append(lines, name+":"+hashOf(u))
	}
	f := access.NewFingerprint(names)
	f.Salted = access.NewFingerprint(lines).Sum
	return &f
}

// Fingerprint stands for the keys from files that are in force. Nodes fetch those from a URL at
// different times, so they are left out.
func (j *JWT) Fingerprint() access.Fingerprint {
	var items []string
	for _, k := range *j.keys.files.Load() {
		material, isSecret := k.material.([]byte)
		if !isSecret {
			material, _ = x509.MarshalPKIXPublicKey(k.material) // newKey accepts only types that it knows
		}
		items = append(items, fmt.Sprintf("%q %s %x", k.id, k.algorithm, material))
	}
	return access.NewFingerprint(items)
}
