package logformat

import (
	"strings"
	"testing"
)

// TestFormats: whatever version a cluster has, its entries can be read. Formats that no release has
// written are refused, and never chosen.
func TestFormats(t *testing.T) {
	for version, want := range map[uint32]uint32{0: 1, 1: 1, 2: 1, 11: 1, 12: 12, 13: 13, 14: 14, 15: 15, 16: 16, 17: 17, 18: 18, LastFormat + 1: LastFormat} {
		if got := FormatOf(version); got != want || CheckFormat(got) != nil {
			t.Errorf("version %d has format %d (%v), want %d", version, got, CheckFormat(got), want)
		}
	}
	refusals := map[uint32]string{0: "unknown format", LastFormat + 1: "newer build"}
	for format := uint32(2); format <= 11; format++ {
		refusals[format] = "unreleased build"
	}
	for format, want := range refusals {
		if err := CheckFormat(format); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("format %d: %v, want an error with %q", format, err, want)
		}
	}
}
