package webhook

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// InfluxDB gives a field the type of its first value, and refuses values of other types. These go to a field with
// the type in its name. No conflict is remembered: types begin anew in each of InfluxDB's shards, and a repeat by
// another node must end in the same field.

// maxRenames bounds the repeats of one request. An answer names only one conflict.
const maxRenames = 64

// conflict is a field, and the type that InfluxDB refuses for it.
type conflict struct{ field, kind string }

// notice names the field, as a column of the target, but no value.
func (c conflict) notice() string {
	name := fmt.Sprintf("%.64s", c.field)
	return fmt.Sprintf("values of type %s go to the field %q, because an earlier value has given %q another type in InfluxDB; "+
		"query both fields, and correct the device that sends the wrong type", c.kind, name+"_"+c.kind, name)
}

const moreConflictsNotice = "InfluxDB has more such fields: look for names that end in _float, _integer, _string or _boolean"

// renamesFields reports whether a field whose type InfluxDB refuses gets another name.
func (c *Line) renamesFields(hasItems bool) (bool, error) {
	if c.OnTypeConflict == "" {
		return hasItems || len(c.Fields)+len(c.IntegerFields) == 0, nil
	}
	choice, err := value.Word(c.OnTypeConflict, "rename", "set-aside")
	return choice == "rename", err
}

// These match the field, the measurement and the refused type. InfluxDB 3 does not name the measurement.
var (
	conflictOfV1 = lazyregexp.New(`input field "([^"]+)" on measurement "(.+?)" is type (float|integer|string|boolean)`)
	conflictOfV3 = lazyregexp.New(`invalid column type for column '([^"]+?)'(), expected \S+ got iox::column_type::field::(float|integer|string|boolean)`)
)

// resolveConflict renames the field in parts that an answer refuses for its type. It reports whether it has found any.
func resolveConflict(parts []part, answer []byte) (c conflict, isChanged bool) {
	var words struct{ Error, Message string }
	_ = json.Unmarshal(answer, &words) // other answers name no conflict
	m := conflictOfV1.FindStringSubmatch(words.Error + words.Message)
	if m == nil && len(parts) == 1 {
		m = conflictOfV3.FindStringSubmatch(string(answer))
	}
	if m == nil {
		return c, false
	}
	key, _ := appendKey(nil, m[1]) // an invalid name matches no field
	measurement, _ := appendMeasurement(nil, m[2])
	for i := range parts {
		var text []byte
		for line := range bytes.Lines(parts[i].text) {
			if m[2] == "" || bytes.Equal(line[:indexUnescaped(line, 0, ", ")], measurement) {
				line = renameField(line, string(key), m[3])
			}
			text = append(text, line...)
		}
		isChanged = isChanged || len(text) > len(parts[i].text)
		parts[i].text = text
	}
	return conflict{m[1], m[3]}, isChanged
}

// renameField returns a line in which the field key has kind in its name, if its value is of that type. It leaves
// a line alone that has the new name already.
func renameField(line []byte, key, kind string) []byte {
	found := 0
	for end := indexUnescaped(line, 0, " "); ; {
		equals := indexUnescaped(line, end+1, "=")
		if equals+1 >= len(line) {
			break
		}
		name, own := string(line[end+1:equals]), "float"
		switch end = indexUnescaped(line, equals, ", "); {
		case line[equals+1] == '"':
			own, end = "string", indexUnescaped(line, equals+2, `"`)+1
		case line[equals+1] == 't', line[equals+1] == 'f':
			own = "boolean"
		case line[end-1] == 'i':
			own = "integer"
		}
		if name == key+"_"+kind {
			return line
		}
		if name == key && own == kind {
			found = equals
		}
	}
	if found == 0 {
		return line
	}
	return bytes.Join([][]byte{line[:found], line[found:]}, []byte("_"+kind))
}

// indexUnescaped returns the first place from start with one of the characters and no backslash before it, or the end.
func indexUnescaped(line []byte, start int, characters string) int {
	for i := start; i < len(line); i++ {
		if line[i] == '\\' {
			i++
		} else if bytes.ContainsAny(line[i:i+1], characters) {
			return i
		}
	}
	return len(line)
}
