package auth

import (
	"crypto/md5"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	stdhash "hash"
	"slices"
	"strings"
)

// This file has the hashes of users that the cluster stores. They are those of password files, those
// of generated secrets, and those that other brokers export.

// storedKinds are the formats of stored hashes.
var storedKinds = slices.Concat([]hashKind{
	{"generated", secretPrefix, "$secret$hash", parseSecret, nil},
	{"salted", "$salted$", "$salted$sha256$suffix$salt$hash", parseSalted, nil},
	{"pbkdf2", "$pbkdf2$", "$pbkdf2$sha256$iterations$salt$hash", parseAnyPBKDF2, nil},
}, hashKinds)

const secretPrefix = "$secret$"

// digests are the hash functions that other brokers use. Shoal makes no new hashes with the weak ones.
var digests = map[string]func() stdhash.Hash{
	"md5": md5.New, "sha1": sha1.New, "sha224": sha256.New224, "sha256": sha256.New, "sha384": sha512.New384, "sha512": sha512.New,
}

// NewSecret returns a random secret of 26 letters and digits, and its hash. Nobody can guess 130 random
// bits, so a fast hash protects them as well as a slow one.
func NewSecret() (secret, hash string) {
	secret = rand.Text()
	return secret, SecretHash(secret)
}

// SecretHash returns the hash of a secret from NewSecret. It is too weak for any other password.
func SecretHash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return secretPrefix + base64.StdEncoding.EncodeToString(sum[:])
}

// HashPassword hashes a password that a person has chosen, with Argon2id.
func HashPassword(password []byte) (string, error) {
	if err := checkPassword(password); err != nil {
		return "", err
	}
	return NewHash("argon2id", password)
}

// SaltedHash returns the text of a hash that is one digest of a password and a salt. digest is a name
// such as sha256. saltFirst says that the salt comes before the password.
func SaltedHash(digest string, saltFirst bool, salt, sum []byte) string {
	position, b := "suffix", base64.StdEncoding
	if saltFirst {
		position = "prefix"
	}
	return fmt.Sprintf("$salted$%s$%s$%s$%s", digest, position, b.EncodeToString(salt), b.EncodeToString(sum))
}

// PBKDF2Hash returns the text of a PBKDF2 hash with the HMAC of a digest such as sha256.
func PBKDF2Hash(digest string, iterations int, salt, sum []byte) string {
	b := base64.StdEncoding
	return fmt.Sprintf("$pbkdf2$%s$%d$%s$%s", digest, iterations, b.EncodeToString(salt), b.EncodeToString(sum))
}

// CheckHash returns an error if a Verifier cannot use a hash.
func CheckHash(text string) error {
	_, err := parseStored(text)
	return err
}

// StoredKind returns the name of a stored hash's kind, empty if it is unknown.
func StoredKind(text string) string { return kindOf(storedKinds, text).name }

func parseStored(text string) (hash, error) {
	k := kindOf(storedKinds, text)
	switch {
	case k.name == "":
		return nil, errors.New("unknown format; want a hash that begins with $argon2id$, $7$, $6$, $2b$, $scram-sha-256$, $salted$, $pbkdf2$ or $secret$")
	case len(text) > maxHashBytes:
		return nil, fmt.Errorf("%s: has %d bytes; want at most %d", k.name, len(text), maxHashBytes)
	}
	return k.read(text)
}

// saltedHash is one digest of a password and a salt.
type saltedHash struct {
	digest        func() stdhash.Hash
	before, after []byte // the salt is one of them
	sum           []byte
}

func (h *saltedHash) verify(password []byte) bool {
	d := h.digest()
	d.Write(h.before)
	d.Write(password)
	d.Write(h.after)
	return subtle.ConstantTimeCompare(d.Sum(nil), h.sum) == 1
}

func parseSecret(text string) (hash, error) { return newSalted(sha256.New, text) }

func parseSalted(text string) (hash, error) {
	digest, rest, err := cutDigest(text)
	if err != nil {
		return nil, err
	}
	parts := strings.Split(rest, "$")
	if len(parts) != 3 || parts[0] != "prefix" && parts[0] != "suffix" {
		return nil, errors.New("want prefix or suffix, a salt and a hash after the digest")
	}
	h, err := newSalted(digest, parts[2])
	if err != nil {
		return nil, err
	}
	if h.after, err = base64.StdEncoding.Strict().DecodeString(parts[1]); err != nil {
		return nil, fmt.Errorf("salt: %w", err)
	}
	if parts[0] == "prefix" {
		h.before, h.after = h.after, nil
	}
	return h, nil
}

// newSalted returns a hash without a salt. sum is in base64.
func newSalted(digest func() stdhash.Hash, sum string) (h *saltedHash, err error) {
	h = &saltedHash{digest: digest}
	if h.sum, err = base64.StdEncoding.Strict().DecodeString(sum); err != nil {
		return nil, fmt.Errorf("hash: %w", err)
	}
	if want := digest().Size(); len(h.sum) != want {
		return nil, fmt.Errorf("hash of %d bytes: want %d", len(h.sum), want)
	}
	return h, nil
}

func parseAnyPBKDF2(text string) (hash, error) {
	digest, rest, err := cutDigest(text)
	if err != nil {
		return nil, err
	}
	return parsePBKDF2With(digest, rest)
}

// cutDigest reads the name of a digest and the $ after it.
func cutDigest(text string) (digest func() stdhash.Hash, rest string, err error) {
	name, rest, _ := strings.Cut(text, "$")
	if digests[name] == nil {
		return nil, "", errors.New("unknown digest: want md5, sha1, sha224, sha256, sha384 or sha512")
	}
	return digests[name], rest, nil
}
