package cli

import (
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// MQTT clients choose their identifiers, topics and payloads. These may have characters that change
// the terminal of whoever reads them, or that hide others. This file escapes such characters for
// commands and logs.

// Visible replaces hidden characters by their escapes.
func Visible(text string) string { return value.Visible(text) }

// JSONWriter returns a writer for JSON, which it passes on to w with all hidden characters escaped.
// Package encoding/json escapes only those below U+0020. Each Write must end with a whole
// character.
func JSONWriter(w io.Writer) io.Writer { return jsonWriter{w} }

type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(p []byte) (int, error) {
	text := value.EscapeHidden(string(p), func(r rune) string {
		if high, low := utf16.EncodeRune(r); high != unicode.ReplacementChar {
			return fmt.Sprintf(`\u%04x\u%04x`, high, low)
		}
		return fmt.Sprintf(`\u%04x`, r)
	})
	if _, err := io.WriteString(j.w, text); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapeYAML escapes hidden characters in YAML. They must be between double quotes.
func escapeYAML(text []byte) string {
	return value.EscapeHidden(string(text), func(r rune) string { return fmt.Sprintf(`\U%08X`, r) })
}
