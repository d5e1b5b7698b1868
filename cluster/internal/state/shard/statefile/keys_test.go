package statefile

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestNames: a name comes back from its row whatever its length, keys are short enough for the
// file, and no two names have the same key.
func TestNames(t *testing.T) {
	seen := map[string]string{}
	for _, name := range []string{
		"", "\x00", "\x01", "c", "c/d", "\x00c", strings.Repeat("n", maxNameKey), strings.Repeat("n", maxNameKey+1),
		strings.Repeat("n", maxNameKey+2), strings.Repeat("n", 65535),
	} {
		key := RowKey(name, 0)
		if other, taken := seen[string(key)]; taken || len(key) > maxNameKey+1 {
			t.Errorf("the key of a name of %d bytes has %d; it is also that of %.9q", len(name), len(key), other)
		}
		seen[string(key)] = name
		if got, err := NameOf(key, NameInside(name)); got != name || err != nil {
			t.Errorf("a name of %d bytes came back with %d: %v", len(name), len(got), err)
		}
	}
}

// TestDamagedNames: a key and a row that do not belong together are an error, and not another
// client's session.
func TestDamagedNames(t *testing.T) {
	long := strings.Repeat("n", maxNameKey+1)
	for name, tc := range map[string]struct {
		key    []byte
		inside string
	}{
		"no key":                          {nil, ""},
		"no key, but a name":              {nil, "c"},
		"two names":                       {RowKey("c", 0), "c"},
		"a hash and no name":              {RowKey(long, 0), ""},
		"the hash of another name":        {RowKey(long, 0), long + "n"},
		"a hash that was cut off":         {RowKey(long, 0)[:9], long},
		"a key of a kind that is unknown": {[]byte{2, 'c'}, ""},
	} {
		if got, err := NameOf(tc.key, tc.inside); !errors.Is(err, ErrCorrupt) || got != "" {
			t.Errorf("%s: %.9q, %v", name, got, err)
		}
	}
}

// TestNumbersComeFirst: rows are in the file in the order of their numbers, so that what is
// written together is read together.
func TestNumbersComeFirst(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		numbers := rapid.Uint64Min(1)
		a, b := numbers.Draw(t, "a"), numbers.Draw(t, "b")
		keyA, keyB := RowKey(rapid.String().Draw(t, "name of a"), a), RowKey(rapid.String().Draw(t, "name of b"), b)
		if a < b && bytes.Compare(keyA, keyB) >= 0 {
			t.Fatalf("%x is not before %x", keyA, keyB)
		}
		if got, ok := NumberOf(NumberKey(a)); got != a || !ok {
			t.Fatalf("%d came back as %d", a, got)
		}
		if n, ok := NumberOf(keyA[:len(keyA)-1]); ok && len(keyA) != 9 {
			t.Fatalf("%x is the number %d", keyA, n)
		}
	})
}

// TestDamagedBodies: a message that cannot be read is an error, never an empty message.
func TestDamagedBodies(t *testing.T) {
	good := Encode(&shoalpb.BodyRow{Message: &shoalpb.Message{Topic: "t", Payload: []byte("x")}, AtMs: 7})
	if m, at, err := DecodeBody(good); err != nil || at != 7 || m.Topic != "t" || string(m.Payload) != "x" {
		t.Errorf("%v, %d, %v", m, at, err)
	}
	for name, row := range map[string][]byte{
		"nothing":                nil,
		"a time and no message":  Encode(&shoalpb.BodyRow{AtMs: 7}),
		"a row of a newer build": append(bytes.Clone(good), 0x98, 0x06, 0x01),
		"a row that was cut off": good[:len(good)-3],
	} {
		if m, _, err := DecodeBody(row); err == nil || m != nil {
			t.Errorf("%s: %v, %v", name, m, err)
		}
	}
}
