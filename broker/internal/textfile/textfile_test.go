//test:package serial

package textfile

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

var (
	utf16LE   = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	encodings = []encoding.Encoding{
		unicode.UTF8, unicode.UTF8BOM, utf16LE,
		unicode.UTF16(unicode.BigEndian, unicode.UseBOM), utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	}
)

func encode(e encoding.Encoding, text string) string {
	out, err := e.NewEncoder().String(text)
	if err != nil {
		panic(err)
	}
	return out
}

func write(t *testing.T, data string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEveryEncodingGivesTheSameText(t *testing.T) {
	const clean = "# Grüße 温度 🐟\n\nuser\tjürgen\n  topic a/#\n"
	for _, e := range encodings {
		for _, end := range []string{"\n", "\r\n", "\r", "\r\r\n"} {
			for _, tail := range []string{"", ctrlZ} {
				one := encode(e, strings.ReplaceAll(clean, "\n", end))
				got, err := Read(write(t, one+one+tail))
				if err != nil || string(got) != clean+clean {
					t.Errorf("%v, %q, %q: %q, %v", e, end, tail, got, err)
				}
			}
		}
	}
}

func TestDecode(t *testing.T) {
	for in, want := range map[string]string{
		"":                        "",
		"a":                       "a",
		"\xff\xfe":                "",
		"# Gr\xfc\xdfe \x80\nü\n": "# Gr\ufffde \ufffd\nü\n",
		"a: 1 # \x1b[0m\n":        "a: 1 # \x1b[0m\n",
		"\u00a0\u00a0a:\u00a0b\n": "  a:\u00a0b\n",
		"a\n" + ctrlZ + "\r\n":    "a\n",
		encode(utf16LE, "温度传感器:x\n张三\n"): "温度传感器:x\n张三\n",
	} {
		if got, err := Decode([]byte(in)); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v; want %q", in, got, err, want)
		}
	}
}

func TestErrorsNameFileLineAndCause(t *testing.T) {
	for in, want := range map[string]string{
		`{\rtf1\ansi user a}`:                           "Rich Text",
		"PK\x03\x04\x00\x00":                            "ZIP",
		"\n<!DOCTYPE html>":                             "web page",
		"a\nb\n" + encode(utf16LE, "c\n"):               "line 3: has a zero byte",
		encode(utf16LE, "a\n")[2:]:                      "line 1: has a zero byte",
		encode(utf16LE, "a\nb")[:7]:                     "line 2: is not UTF-8",
		encode(utf16LE, "a") + "\x00\xd8b\x00":          "line 1: is not UTF-8",
		"# \xfc\ruser wa\xb3\xeasa\n":                   "line 2: is not UTF-8: save the file as UTF-8",
		"ann,Line #3 of M\xfcller\n":                    "line 1: is not UTF-8",
		"a\r\n" + ctrlZ + "b\r\n":                       "line 2: has the control character Ctrl-Z",
		strings.Repeat("a\n", headBytes) + "\x00\x00\n": "line 4097: has a zero byte",
		strings.Repeat("\x00", 2*headBytes):             "line 1: has a zero byte",
	} {
		path := write(t, in)
		if _, err := Read(path); err == nil || !strings.HasPrefix(err.Error(), path+": ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v; want %q", in, err, want)
		}
	}
	if _, err := Read(t.TempDir()); err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Errorf("a directory: %v", err)
	}
	if _, err := ReadAtMost(write(t, "12345"), 4); err == nil || !strings.Contains(err.Error(), "larger than 4 bytes") {
		t.Errorf("a large file: %v", err)
	}
	if _, err := Read(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

// TestOtherBytesOnlyInComments: only the parser knows whether a # begins a comment.
func TestOtherBytesOnlyInComments(t *testing.T) {
	for in, isGood := range map[string]bool{"# \xfc\na: b # \xfc\n": true, "a: b/#\xfc": false, "a: 'b # \xfc'": false, "a: |\n  b\n  # \xfc\n": false} {
		text, err := DecodeCommented([]byte(in))
		if err == nil {
			_, err = ParseYAML(text)
		}
		if isGood != (err == nil) || !isGood && !errors.Is(err, ErrNotUTF8) {
			t.Errorf("%q: %v", in, err)
		}
	}
}

func TestLookalike(t *testing.T) {
	for in, want := range map[string]string{"a 'ü' 温": "", "a\u00a0b": "a no-break space (U+00A0)", "“a”": "a typographic quote (U+201C)", "a\u200b": "an invisible character (U+200B)"} {
		if got := Lookalike(in); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}

func TestCertificatesKeysAndCRLs(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), KeyUsage: x509.KeyUsageCRLSign, SubjectKeyId: []byte{1}}
	certDER, certErr := x509.CreateCertificate(rand.Reader, ca, ca, public, private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	crlDER, crlErr := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}, ca, private)
	if err := errors.Join(certErr, keyErr, crlErr); err != nil {
		t.Fatal(err)
	}
	asPEM := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	cert, key := asPEM("CERTIFICATE", certDER), asPEM("PRIVATE KEY", keyDER)
	for name, files := range map[string][2]string{
		"DER":            {string(certDER), string(keyDER)},
		"UTF-16, BOM":    {encode(utf16LE, cert), byteOrderMark + key},
		"joined":         {strings.TrimSpace(key) + cert, strings.TrimSpace(cert) + key},
		"indented":       {"  " + strings.ReplaceAll(cert, "\n", " \n  "), key},
		"a string of C":  {cert + "\x00", key + "\x00"},
		"with a subject": {"subject=M\xfcller\n" + cert, key},
	} {
		if pair, err := ReadKeyPair(write(t, files[0]), write(t, files[1])); err != nil || !bytes.Equal(pair.Certificate[0], certDER) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got, err := DecodePEM(crlDER); err != nil || string(got) != asPEM("X509 CRL", crlDER) {
		t.Errorf("a CRL: %q, %v", got, err)
	}
	for key, want := range map[string]string{
		asPEM("ENCRYPTED PRIVATE KEY", []byte{1}): "the key is encrypted",
		"\x30\x05\x02\x01\x03\x30\x00":            "PKCS #12",
		key + encode(utf16LE, cert):               "has UTF-16 without a byte order mark",
	} {
		if _, err := ReadKeyPair(write(t, cert), write(t, key)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, e := range encodings {
		f.Add([]byte(encode(e, "# ü🐟\r\na: b\n")))
	}
	f.Add([]byte("\xa0# \xfc\x1a"))
	f.Fuzz(func(t *testing.T, data []byte) {
		before := bytes.Clone(data)
		text, err := Decode(data)
		if err == nil && (!utf8.Valid(text) || bytes.ContainsAny(text, "\r\x00")) {
			t.Errorf("not clean: %q", text)
		}
		if err == nil && isBinary(data) {
			t.Error("Read would return a part of this file")
		}
		_, _ = DecodePEM(data)
		if !bytes.Equal(data, before) {
			t.Error("the input has changed")
		}
	})
}
