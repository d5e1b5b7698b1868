package payload

import (
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

// MaxNameBytes bounds the name of a reading that nobody has asked for.
const MaxNameBytes = 256

// maxFieldBytes bounds a name that somebody asks for.
const maxFieldBytes = 1024

// CheckFieldLength comes before any work with a name from a request.
func CheckFieldLength(name string) error {
	if len(name) > maxFieldBytes {
		return fmt.Errorf("want at most %d bytes in the name of a field", maxFieldBytes)
	}
	return nil
}

var (
	memberEscapes = strings.NewReplacer(`.`, `\.`, `[`, `\[`, `]`, `\]`, `\`, `\\`)
	keyEscapes    = strings.NewReplacer(`[`, `\[`, `]`, `\]`, `\`, `\\`)
)

// memberName returns the name of a member or a position.
func memberName(parent, key string) string {
	for i := range len(key) {
		if c := key[i]; c == '.' || c == '[' || c == ']' || c == '\\' {
			key = memberEscapes.Replace(key)
			break
		}
	}
	if parent == "" {
		return key
	}
	return parent + "." + key
}

// ItemName returns the name of the item that has a key.
func ItemName(list, key string) string { return list + "[" + keyEscapes.Replace(key) + "]" }

// NameWithUnit returns the second name of the value in a record of SenML: [oven/Cel].v for the item [oven].
func NameWithUnit(item, unit string) string {
	return item[:len(item)-1] + "/" + keyEscapes.Replace(unit) + "].v"
}

// Parents yields the names of what encloses a reading, from the whole payload inwards.
func Parents(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if name == "" || !yield("") {
			return
		}
		for i, isInKey := 0, false; i < len(name); i++ {
			switch c := name[i]; {
			case c == '\\':
				i++
			case c == ']':
				isInKey = false
			case !isInKey && (c == '.' || c == '['):
				if isInKey = c == '['; i > 0 && !yield(name[:i]) {
					return
				}
			}
		}
	}
}

// Encloses reports whether the reading child is a part of parent.
func Encloses(parent, child string) bool {
	return len(child) > len(parent) && strings.HasPrefix(child, parent) && (parent == "" || child[len(parent)] == '.' || child[len(parent)] == '[')
}

// Field is a name that somebody has asked for.
type Field struct {
	name  string
	steps []step
	// isPlain: the name has neither keys nor escapes, so it has only this spelling.
	isPlain bool
}

// step selects a member or a position, or with isKey an item.
type step struct {
	text  string
	isKey bool
}

// ParseField reads a name, such as motor.rpm, values.0.v or values[temp].v.
func ParseField(name string) (Field, error) {
	if err := CheckFieldLength(name); err != nil {
		return Field{}, err
	}
	f, begin := Field{name: name, isPlain: !strings.ContainsAny(name, `[]\`) && !strings.HasPrefix(name, ".")}, 0
	cut := func(end int) error {
		part := name[begin:end]
		isKey := len(part) > 2 && part[0] == '[' && part[len(part)-1] == ']'
		if isKey {
			part = escapeDots(part[1 : len(part)-1])
		} else if begin > 0 {
			part = strings.TrimPrefix(part, ".")
		}
		keys, err := field.SplitPath(part)
		switch {
		case errors.Is(err, field.ErrBracket):
			return errors.New(`write list.0 for the first item of a list, list[temp].v for an item with a key, and \[ and \] for brackets in a name`)
		case err != nil:
			return err
		case len(f.steps) == maxDepth:
			return fmt.Errorf("want at most %d levels", maxDepth)
		}
		f.steps, begin = append(f.steps, step{keys[0], isKey}), end
		return nil
	}
	for parent := range Parents(name) {
		if parent != "" {
			if err := cut(len(parent)); err != nil {
				return Field{}, err
			}
		}
	}
	if name != "" {
		if err := cut(len(name)); err != nil {
			return Field{}, err
		}
	}
	return f, nil
}

// escapeDots makes a key in brackets one key of a path.
func escapeDots(key string) string {
	var b strings.Builder
	for i := 0; i < len(key); i++ {
		switch {
		case key[i] == '.':
			b.WriteByte('\\')
		case key[i] == '\\' && i+1 < len(key):
			b.WriteByte('\\')
			i++
		}
		b.WriteByte(key[i])
	}
	return b.String()
}
