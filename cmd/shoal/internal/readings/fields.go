package readings

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// Clients choose payloads, so what is taken from one is bounded.
const (
	maxFields    = 32
	maxDepth     = 4
	maxItems     = 8 // of a list, so that a waveform does not displace the other fields
	maxNameBytes = 100
	maxTextBytes = 64
)

// field is a value in a payload. name and text may refer to the whole payload.
type field struct {
	// name has the syntax of history stats. It is "" if the payload is one value.
	name string
	// number is NaN for a text. text is "" for a number, except for true, false and one in quotes: "1.10" may be a version.
	number float64
	text   string
}

// appendFields appends the fields of JSON, or a payload that is plain text. It stops at one more than maxFields.
func appendFields(list []field, payload []byte) []field {
	payload = bytes.TrimSpace(bytes.TrimPrefix(payload, []byte("\ufeff")))
	if len(payload) == 0 || !utf8.Valid(payload) {
		return list
	}
	text := string(payload)
	if json.Valid(payload) {
		return appendJSON(list, "", gjson.Parse(text), 0)
	}
	if strings.ContainsFunc(text, func(r rune) bool { return r < '\t' }) { // binary, although it is valid UTF-8
		return list
	}
	return append(list, fieldOf("", text))
}

var keyEscapes = strings.NewReplacer(`.`, `\.`, `[`, `\[`, `]`, `\]`, `\`, `\\`)

func appendJSON(list []field, name string, v gjson.Result, depth int) []field {
	switch {
	case v.Type == gjson.String:
		f := fieldOf(name, v.Str)
		if f.text == "" && !math.IsNaN(f.number) {
			f.text = v.Str[:min(len(v.Str), maxTextBytes)]
		}
		return append(list, f)
	case v.Type != gjson.JSON: // null too, which must not leave the last number standing
		return append(list, fieldOf(name, v.Raw))
	case depth < maxDepth:
		isList, items := v.IsArray(), 0
		v.ForEach(func(k, member gjson.Result) bool {
			key := keyEscapes.Replace(k.Str)
			if isList {
				key = strconv.Itoa(items)
				items++
			}
			if key != "" && len(name)+len(key) < maxNameBytes {
				if name != "" {
					key = name + "." + key
				}
				list = appendJSON(list, key, member, depth+1)
			}
			return len(list) <= maxFields && items < maxItems
		})
	}
	return list
}

func fieldOf(name, text string) field {
	number, ok := histories.Number(text)
	switch {
	case !ok && len(text) > maxTextBytes:
		return field{name, math.NaN(), strings.ToValidUTF8(text[:maxTextBytes], "") + "…"}
	case !ok:
		return field{name, math.NaN(), text}
	case text == "true" || text == "false":
		return field{name, number, text}
	}
	return field{name, number, ""}
}
