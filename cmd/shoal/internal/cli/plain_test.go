package cli

import (
	"errors"
	"fmt"
	"testing"
)

// TestPlainStripsOnlyLibraryPrefixes: "tls: " is also a key of the configuration, and may be in a user's text.
func TestPlainStripsOnlyLibraryPrefixes(t *testing.T) {
	library := errors.New("tls: bad certificate")
	key := errors.New("shoal.yaml:4: listeners: secure: tls: cert: want a regular file")
	for want, err := range map[string]error{
		key.Error():                               key,
		`client "a tls: b" has no session`:        errors.New(`client "a tls: b" has no session`),
		"connect: bad certificate":                fmt.Errorf("connect: %w", library),
		key.Error() + "\nbad certificate":         errors.Join(key, library),
		"certificate signed by unknown authority": fmt.Errorf("tls: failed to verify certificate: %w", errors.New("x509: certificate signed by unknown authority")),
	} {
		if got := Plain(err); got != want {
			t.Errorf("%q: got %q, want %q", err, got, want)
		}
	}
}
