package trust

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadKeys(t *testing.T) {
	dir := t.TempDir()
	key := bytes.Repeat([]byte{0xfe}, 32)
	for text, want := range map[string][]byte{
		base64.StdEncoding.EncodeToString(key) + "\n": key,
		hex.EncodeToString(key[:16]):                  key[:16],
		string(key[:24]):                              key[:24],
		hex.EncodeToString(key) + "\n" + base64.StdEncoding.EncodeToString(key[:16]) + "\n": append(key[:32:32], key[:16]...),
		"\ufeff# Gr\xfc\xdfe\r\n" + hex.EncodeToString(key) + "\r\n\x1a":                    key,
		"\xff\xfe" + strings.Repeat("f\x00e\x00", 16):                                       key[:16],
		"\xff\xfe\r\n" + string(key[:12]):                                                   append([]byte("\xff\xfe\r\n"), key[:12]...),
		"":                                                                                  nil,
		"c2hvcnQ=":                                                                          nil,
		"!":                                                                                 nil,
	} {
		path := filepath.Join(dir, "key")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readKeys(path); !bytes.Equal(bytes.Join(got, nil), want) || (err == nil) != (want != nil) {
			t.Errorf("%q: %x, %v", text, got, err)
		}
	}
	if _, err := readKeys(filepath.Join(dir, "absent")); err == nil {
		t.Error("an absent file has a key")
	}
}
