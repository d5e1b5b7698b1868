package types

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// RevisionOf returns the revision of a thing with these editable fields. It is a hash, so all nodes agree on it.
func RevisionOf(fields ...any) string {
	text, err := json.Marshal(fields)
	if err != nil { // cannot fail: strings, finite numbers, and lists and structs of these
		panic(err)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// CheckRevision refuses a change that was made for another revision than the present one. A change without one passes.
func CheckRevision(given, present, kind, name string) error {
	if given == "" || given == present {
		return nil
	}
	return fmt.Errorf("somebody else has changed %s %q meanwhile: look at it, and try again", kind, name)
}
