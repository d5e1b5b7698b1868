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
	maxPayloadBytes = 64 << 10
	maxFields       = 32
	maxDepth        = 4
	maxItems        = 8 // of a list, so that a waveform does not displace the other fields
	maxNameBytes    = 100
	maxTextBytes    = 64
)

// field is a value in a payload. name and text may refer to the whole payload.
type field struct {
	// name has the syntax of history stats. It is "" if the payload is one value.
	name string
	// number is NaN for a text. text is "" for a number, except for true and false.
	number float64
	text   string
}

// appendFields appends the fields of JSON, or a payload that is plain text.
func appendFields(list []field, payload []byte) []field {
	payload = bytes.TrimSpace(bytes.TrimPrefix(payload, []byte("\ufeff")))
	if len(payload) == 0 || len(payload) > maxPayloadBytes || !utf8.Valid(payload) {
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
	case v.Type == gjson.Null:
	case v.Type == gjson.String:
		return append(list, fieldOf(name, v.Str))
	case v.Type != gjson.JSON:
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
			return len(list) < maxFields && items < maxItems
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
