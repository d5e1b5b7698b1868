package payload

import (
	"iter"
	"strings"
)

// Samples yields the readings of a message that are samples of a field, in whatever list they lie: temp has those of 0.temp,
// [oven].temp and temp.1. A reading in place of an object that would have the field, as in {"motor": null}, counts too.
// isField is false for that one.
func Samples(readings []Reading, field string) iter.Seq2[*Reading, bool] {
	return func(yield func(r *Reading, isField bool) bool) {
		var at positions
		if strings.ContainsAny(field, digits) {
			at = positions{}
		}
		for i := range readings {
			switch r := &readings[i]; {
			case r.Kind == Position && at != nil:
				at.add(r.Name, r.value.raw)
			case r.Kind.IsMarker() || r.Kind == Unreadable:
			case isItemOf(r.Name, field) || len(at) > 0 && field == at.nameOf(r.Name):
				if !yield(r, true) {
					return
				}
			case Encloses(r.Name, field):
				if !yield(r, false) {
					return
				}
			}
		}
	}
}

const digits = "0123456789"

// isItemOf reports whether a name is that of a field once some of its positions and keys are left out.
func isItemOf(name, field string) bool {
	for name != field && name != "" {
		step, rest := cutStep(name)
		if wanted, further := cutStep(field); step == wanted {
			field = further
		} else if !isItemStep(step) {
			return false
		}
		name = rest
	}
	return name == field
}

// isItemStep reports whether a step of a name is a position or a key.
func isItemStep(step string) bool {
	return step != "" && (step[0] == '[' || strings.TrimLeft(step, digits) == "")
}

// cutStep returns the first step of a name, and the rest without the dot between them.
func cutStep(name string) (step, rest string) {
	for parent := range Parents(name) {
		if parent != "" {
			return parent, strings.TrimPrefix(name[len(parent):], ".")
		}
	}
	return name, ""
}

// PathOf returns the path of a field as Keys want it: without the items of lists.
func PathOf(name string) string {
	var steps []string
	for name != "" {
		var step string
		if step, name = cutStep(name); !isItemStep(step) {
			steps = append(steps, step)
		}
	}
	return strings.ReplaceAll(strings.Join(steps, "."), PartSign, `\`+PartSign)
}

// Members yields the path and the text of each value in a payload of JSON that Keys can name.
func Members(payload []byte) iter.Seq2[string, string] {
	return func(yield func(path, text string) bool) {
		var d document
		var walk func(name string, n node, depth int) bool
		walk = func(name string, n node, depth int) bool {
			if !n.isContainer() {
				return name == "" || n.raw == "null" || yield(PathOf(name), shorten(n.text()))
			}
			for m := d.members(n); depth < maxDepth; {
				key, value, ok := m.next()
				if !ok {
					break
				}
				inner := name
				if m.isObject {
					inner = memberName(name, key)
				}
				if len(inner) <= MaxNameBytes && !walk(inner, value, depth+1) {
					return false
				}
			}
			return true
		}
		for text := skipBlanks(toUTF8(strings.TrimPrefix(string(payload), "\ufeff"))); text != "" && kindOf(text[0]) >= object; {
			n, rest := d.cutContainer(text)
			if text = skipBlanks(rest); !walk("", n, 0) {
				return
			}
		}
	}
}
