package auth

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"maps"
	"time"
)

var errUserChanged = errors.New("the user was removed, or has a new password")

// passwordProof is the access.Proof of all clients that have logged in as a user with one
// password.
//
// Tools that rewrite a password file give the same password a new salt. Only the password itself
// can distinguish a new salt from a new password, so the proof keeps it, encrypted with a key of
// this process.
type passwordProof struct {
	passwords *Passwords
	user      string
	sealed    []byte
	line      string // the hash that the password is known to match; guarded by passwords.mu
}

// Check is part of access.Proof.
func (r *passwordProof) Check() error {
	r.passwords.mu.Lock()
	defer r.passwords.mu.Unlock()
	if r.passwords.users.Load().users[r.user].text != r.line {
		return errUserChanged
	}
	return nil
}

func newAEAD() cipher.AEAD {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // only for a wrong size of the key
	}
	seal, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // only for another cipher than AES
	}
	return seal
}

// proofFor returns the proof for a password that matches line. It returns nil if that is no longer the
// user's line.
func (p *Passwords) proofFor(user, line string, password []byte) *passwordProof {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.users.Load().users[user].text != line {
		return nil
	}
	if p.proofs[user] == nil {
		p.proofs[user] = &passwordProof{passwords: p, user: user, sealed: p.aead.Seal(nil, nil, password, nil), line: line}
	}
	return p.proofs[user]
}

// rehashed returns the proofs whose password is unchanged in next although its hash differs. It gives up
// after rehashTimeout, because removed users stay connected meanwhile. The clients of the remaining
// users have to connect again.
func (p *Passwords) rehashed(next *passwordFile) (same []*passwordProof) {
	var changed []*passwordProof
	p.mu.Lock()
	for user, r := range p.proofs {
		if e, stays := next.users[user]; stays && e.text != r.line {
			changed = append(changed, r)
		}
	}
	p.mu.Unlock()
	begun := time.Now()
	for _, r := range changed {
		if time.Since(begun) > rehashTimeout {
			break
		}
		password, err := p.aead.Open(nil, nil, r.sealed, nil)
		if err == nil && next.users[r.user].hash.verify(password) {
			same = append(same, r)
		}
		clear(password)
	}
	return same
}

// replaceFile replaces the file, and forgets the passwords that do not match it.
func (p *Passwords) replaceFile(next *passwordFile) {
	same := p.rehashed(next)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range same {
		r.line = next.users[r.user].text
	}
	maps.DeleteFunc(p.proofs, func(user string, r *passwordProof) bool { return next.users[user].text != r.line })
	p.users.Store(next)
	clear(p.known)
}

// scramProof is the access.Proof of a SCRAM exchange.
type scramProof struct {
	scram     *SCRAM
	name      string // user name after SASLprep
	storedKey []byte
}

// Check is part of access.Proof.
func (r *scramProof) Check() error {
	if u := r.scram.users.Load().users[r.name]; u == nil || !hmac.Equal(u.StoredKey, r.storedKey) {
		return errUserChanged
	}
	return nil
}
