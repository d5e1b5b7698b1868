package mapping

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Template is a text with fields in it, such as "plant-${topic.2}".
type Template struct {
	literals []string // one before each field, and one at the end
	fields   []Field
}

// ParseTemplate reads a Template.
func ParseTemplate(text string) (Template, error) {
	var t Template
	for rest := text; ; {
		literal, after, found := strings.Cut(rest, "${")
		t.literals = append(t.literals, literal)
		if !found {
			return t, nil
		}
		name, after, found := strings.Cut(after, "}")
		if !found {
			return Template{}, fmt.Errorf("%s: has ${ without }", value.Quoted(text))
		}
		f, err := Parse(name)
		if err != nil {
			return Template{}, err
		}
		t.fields, rest = append(t.fields, f), after
	}
}

// IsConstant reports whether the template has no fields.
func (t Template) IsConstant() bool { return len(t.fields) == 0 }

// DiffersByItem reports whether the rows of one message can have different texts.
func (t Template) DiffersByItem() bool { return slices.ContainsFunc(t.fields, Field.DiffersByItem) }

// Sample returns the text with "x" for each field. Callers check the constant parts with it.
func (t Template) Sample() string { return strings.Join(t.literals, "x") }

// Expand returns the text for a message. It fails if the message lacks one of the fields.
func (t Template) Expand(r *Reader) (string, error) {
	text, lacking, err := t.expand(r)
	if lacking != nil {
		err = fmt.Errorf("the message has no %s", lacking)
	}
	return text, err
}

func (t Template) expand(r *Reader) (text string, lacking *Field, err error) {
	if t.IsConstant() {
		return t.literals[0], nil, nil
	}
	var b strings.Builder
	b.WriteString(t.literals[0])
	for i, f := range t.fields {
		v, err := r.Read(f)
		if err != nil {
			return "", nil, err
		}
		if v.Kind == field.Missing {
			return "", &t.fields[i], nil
		}
		b.WriteString(v.Text)
		b.WriteString(t.literals[i+1])
	}
	return b.String(), nil, nil
}
