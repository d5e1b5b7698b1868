package plan

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strconv"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// Thing is a user, a history or the like, as it is or as it should be. nil stands for one that does not exist.
type Thing struct {
	// Fields has what definitions can say. Equal values must have equal texts. An empty one may be left out.
	Fields []Field
	// ManagedBy is the name of the apply that manages a stored thing, "" if none does.
	ManagedBy string
	// Revision, if a stored thing has one, changes with what Fields cannot show to everybody, such as a secret.
	Revision string
}

// Field is a property of a Thing. Name is its key in a file.
type Field struct {
	Name, Value string
	// IsSecret: Value is compared, but never shown, and no part of a fingerprint.
	IsSecret bool
}

// hidden is shown in place of a secret.
const hidden = "(secret)"

func (f Field) shown() string {
	if f.IsSecret && f.Value != "" {
		return hidden
	}
	return f.Value
}

func (t *Thing) fields() []Field {
	if t == nil {
		return nil
	}
	return t.Fields
}

func (t *Thing) field(name string) Field {
	if i := slices.IndexFunc(t.fields(), func(f Field) bool { return f.Name == name }); i >= 0 {
		return t.Fields[i]
	}
	return Field{}
}

// Diff returns the fields that differ, nil if none does.
func Diff(have, want *Thing) (changes []types.FieldChange) {
	for _, f := range want.fields() {
		if old := have.field(f.Name); old.Value != f.Value {
			changes = append(changes, types.FieldChange{Name: f.Name, Old: old.shown(), New: f.shown()})
		}
	}
	for _, old := range have.fields() {
		if old.Value != "" && want.field(old.Name).Name == "" {
			changes = append(changes, types.FieldChange{Name: old.Name, Old: old.shown()})
		}
	}
	return changes
}

// ID returns the Change.ID of a change of a stored thing, which may be nil.
func ID(c *types.Change, have *Thing) string {
	var text []byte
	add := func(parts ...string) {
		for _, part := range parts {
			text = append(append(strconv.AppendInt(text, int64(len(part)), 10), ':'), part...)
		}
	}
	add(c.Kind, c.Name, c.Action)
	for _, f := range c.Fields {
		if f.New != hidden { // or the id would tell whether a secret differs
			add(f.Name, f.New)
		}
	}
	if add(""); have != nil {
		add(have.ManagedBy, have.Revision)
	}
	for _, f := range have.fields() {
		if f.Value != "" {
			add(f.Name, f.shown())
		}
	}
	sum := sha256.Sum256(text)
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// CheckUnchanged returns a Conflict unless a thing is still as it was when a change was planned. now may be nil.
func CheckUnchanged(c *types.Change, now *Thing) error {
	if ID(c, now) != c.ID {
		return changedMeanwhile(c)
	}
	return nil
}
