package auth

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
)

// storedHashes are hashes of the password "public", as Python's hashlib computes them.
func storedHashes() []struct{ text, kind string } {
	salt := []byte("pepper")
	sum := func(text string) []byte {
		b, _ := hex.DecodeString(text)
		return b
	}
	return []struct{ text, kind string }{
		{SaltedHash("md5", true, salt, sum("7b0e01fa57008d3ff465b7df78aa62bb")), "salted"},
		{SaltedHash("sha1", false, salt, sum("f29a4fd82559134b827ba8736fc0b3b89f550ec5")), "salted"},
		{SaltedHash("sha256", true, salt, sum("552d9223768c32cc1c841d670bed181ec5d8b4a54ca9d9c66024bcecab891062")), "salted"},
		{SaltedHash("sha512", false, salt, sum("3f942704e5c78f49667f5f9e63c9ddc7eb39b8ed820284ec30844cb48a40d8c14460fbbf5f72da333623599e4d57e9add3a202aac6be4a36db5d867c658e89c3")), "salted"},
		{SaltedHash("sha256", false, nil, sum("efa1f375d76194fa51a3556a97e641e61685f914d446979da50a551a4333ffd7")), "salted"},
		{PBKDF2Hash("md5", 7, salt, sum("3bf63079ca3b9b81f375899da9d1efc6a87134c6")), "pbkdf2"},
		{PBKDF2Hash("sha1", 7, salt, sum("2315ab0f338ef9c1386164ec3e179b922630111d")), "pbkdf2"},
		{PBKDF2Hash("sha224", 7, salt, sum("853601c352f7b4740c0a4f36721edf4715d5b29b")), "pbkdf2"},
		{PBKDF2Hash("sha256", 7, salt, sum("a0105073a2cab4d0f049686bb52d72826c0552cc")), "pbkdf2"},
		{PBKDF2Hash("sha384", 7, salt, sum("958bf9f3fa40b28048f84d505978668788b56700")), "pbkdf2"},
		{"$7$101$dHdlbHZlIGJ5dGVz$iLiDSdM6X2fnfxEx/jR78BYE10omaJ7LqSrR30w1JjSl7eoMZBp2U71rYowu29WjswaID9qPgwK+TuzG/09Pvg==", "pbkdf2"},
	}
}

func TestStoredHashes(t *testing.T) {
	v := NewVerifier(&ownMemory{known: map[[32]byte]struct{}{}})
	secret, generated := NewSecret()
	for _, h := range storedHashes() {
		both := []string{generated, h.text}
		for range 2 { // the second time, a right password is remembered
			for password, want := range map[string]string{"public": h.text, secret: generated, "Public": "", "public\x00": "", "": "", generated: ""} {
				got, err := v.Match(t.Context(), login("u", password), both)
				if got != want || (want == "") != errors.Is(err, access.ErrBadCredentials) {
					t.Errorf("%s with %q: %q, %v", h.text, password, got, err)
				}
			}
		}
		if kind := StoredKind(h.text); kind != h.kind {
			t.Errorf("%s is of kind %q", h.text, kind)
		}
	}
}

func TestCheckHash(t *testing.T) {
	sum := strings.Repeat("A", 43) + "="
	for text, want := range map[string]string{
		"hunter2":                          "unknown format",
		"$secret$":                         "hash of 0 bytes",
		"$salted$crc32$prefix$$" + sum:     "unknown digest",
		"$salted$md5$prefix$$" + sum:       "hash of 32 bytes: want 16",
		"$salted$sha256$middle$$" + sum:    "want prefix or suffix",
		"$salted$sha256$prefix$*$" + sum:   "salt: illegal",
		"$pbkdf2$sha256$0$AAAA$" + sum:     "iterations",
		"$pbkdf2$sha256$1$AAAA$AAAA":       "hash of 3 bytes",
		"$7$" + strings.Repeat("1", 1<<10): "want at most",
	} {
		if err := CheckHash(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), text) {
			t.Errorf("%.40s: %v, want %q", text, err, want)
		}
	}
}

// TestSecretsNeedNoTurn: a generated secret is checked while slow hashes take all processors.
func TestSecretsNeedNoTurn(t *testing.T) {
	v := NewVerifier(&ownMemory{known: map[[32]byte]struct{}{}})
	for v.queue.free > 0 {
		<-v.queue.enqueue("192.0.2.1")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	secret, generated := NewSecret()
	both := []string{PBKDF2Hash("sha256", 1, []byte("salt"), make([]byte, 32)), generated}
	if _, err := v.Match(ended, login("u", secret), both); err != nil {
		t.Error(err)
	}
	if _, err := v.Match(ended, login("u", "other"), both); !errors.Is(err, context.Canceled) {
		t.Errorf("a slow hash does not wait for its turn: %v", err)
	}
}

// TestDecoyOnlyForRefusals: a password file hides its users from clients that are refused, and does not
// slow the users of a later part.
func TestDecoyOnlyForRefusals(t *testing.T) {
	var computed atomic.Int32
	p := newTestPasswords(t, "")
	p.users.Store(&passwordFile{hashes: []hash{countedHash{&computed}}})
	for later, want := range map[part]int32{{who: &access.Identity{}}: 0, {err: access.ErrBadCredentials}: 1, {err: ErrNotMine}: 1} {
		computed.Store(0)
		if who, _ := (Chain{p, later}).Authenticate(t.Context(), login("u", "p")); who != later.who || computed.Load() != want {
			t.Errorf("%+v: %v after %d hashes", later, who, computed.Load())
		}
	}
}

func FuzzStoredHash(f *testing.F) {
	for _, h := range storedHashes() {
		f.Add(h.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if fast, _ := splitBySpeed([]string{text}); len(fast) > 0 && fast[0].hash.verify([]byte("not the password")) {
			t.Errorf("%q accepts any password", text)
		}
	})
}

// mapMemory keeps passwords by their hashes.
type mapMemory map[string]string

func (m mapMemory) Recall(c *access.Credentials, hash string) (isRight, isKnown bool) {
	password, isKnown := m[hash]
	return isKnown && password == string(c.Password), isKnown
}

func (m mapMemory) Remember(c *access.Credentials, hash string) { m[hash] = string(c.Password) }

func abandoned(user, password string) *access.Credentials {
	c := login(user, password)
	c.GaveUp = func() bool { return true }
	return c
}

// TestNoHashForClientThatGaveUp: but a guess at a remembered password is still a failed login, and the right one never is.
func TestNoHashForClientThatGaveUp(t *testing.T) {
	memory, first, second := mapMemory{}, storedHashes()[5].text, PBKDF2Hash("sha256", 1, []byte("salt"), make([]byte, 32))
	v := NewVerifier(memory)
	expect := func(c *access.Credentials, want error, hashes ...string) {
		t.Helper()
		if _, err := v.Match(t.Context(), c, hashes); !errors.Is(err, want) {
			t.Errorf("%s with %v remembered: %v, want %v", c.Password, memory, err, want)
		}
	}
	expect(abandoned("u", "public"), errGaveUp, first)
	expect(abandoned("u", "guess"), errGaveUp, first)
	memory[second] = "other"
	expect(abandoned("u", "guess"), access.ErrBadCredentials, first, second)
	expect(abandoned("u", "public"), nil, first, second)
	expect(abandoned("u", "guess"), access.ErrBadCredentials, first)
}

// TestFileHashesNothingForClientThatGaveUp: the same for a password file, and for its decoys.
func TestFileHashesNothingForClientThatGaveUp(t *testing.T) {
	var computed atomic.Int32
	p, h := newTestPasswords(t, ""), countedHash{&computed}
	p.users.Store(&passwordFile{users: map[string]entry{"u": {"line", h}}, hashes: []hash{h}})
	expect := func(user, password string, want error) {
		t.Helper()
		if _, err := p.Authenticate(t.Context(), abandoned(user, password)); !errors.Is(err, want) || computed.Load() > 0 {
			t.Errorf("%s with %s: %v after %d hashes, want %v", user, password, err, computed.Load(), want)
		}
	}
	expect("unknown", "guess", ErrNotMine)
	expect("u", "guess", errGaveUp)
	p.proofFor("u", "line", []byte("right"))
	expect("u", "guess", access.ErrBadCredentials)
	expect("u", "right", errGaveUp)
}

// BenchmarkHashTime compares the time of each kind of hash with its estimate.
func BenchmarkHashTime(b *testing.B) {
	for _, kind := range HashNames() {
		b.Run(kind, func(b *testing.B) {
			text, _ := NewHash(kind, []byte("secret"))
			h, _ := parseStored(text)
			for b.Loop() {
				h.verify([]byte("secret"))
			}
			b.ReportMetric(float64(HashTime(text)), "estimated-ns/op")
		})
	}
}

// ownMemory is the Memory of a Verifier that shares nothing.
type ownMemory struct {
	secret [32]byte

	mu    sync.Mutex
	known map[[32]byte]struct{}
}

func (m *ownMemory) Recall(c *access.Credentials, hash string) (isRight, isKnown bool) {
	sum := loginDigest(&m.secret, c, hash)
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.known[sum]
	return ok, ok
}

func (m *ownMemory) Remember(c *access.Credentials, hash string) {
	sum := loginDigest(&m.secret, c, hash)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known[sum] = struct{}{}
}
