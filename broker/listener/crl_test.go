package listener

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"testing"
)

// FuzzRevocationList: nothing panics, and a list that passes for the CA's has the CA's contents.
func FuzzRevocationList(f *testing.F) {
	der := func(name string) []byte {
		file, err := os.ReadFile("testdata/openssl/" + name)
		if err != nil {
			f.Fatal(err)
		}
		block, _ := pem.Decode(file)
		return block.Bytes
	}
	ca, err := x509.ParseCertificate(der("ca.pem"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(der("v1.crl"))
	f.Add(der("point.crl"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if l, err := parseList(data); err == nil && l.isSignedBy(ca) && len(l.serials) != 1 {
			t.Errorf("serial numbers %v", l.serials)
		}
	})
}
