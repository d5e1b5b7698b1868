package logformat

import (
	"reflect"
	"strings"
	"testing"
)

// TestFormats: whatever version a cluster has, its entries can be read. Formats that no release has
// written are refused, and never chosen.
func TestFormats(t *testing.T) {
	for version, want := range map[uint32]uint32{0: 19, 1: 19, 18: 19, 19: 19, 20: 20, LastFormat + 1: LastFormat} {
		if got := FormatOf(version); got != want || CheckFormat(got) != nil {
			t.Errorf("version %d has format %d (%v), want %d", version, got, CheckFormat(got), want)
		}
	}
	for _, format := range []uint32{1, 12, 13, 14, 15, 16, 17, 18, 19} {
		if err := CheckFormat(format); err != nil {
			t.Errorf("released format %d: %v", format, err)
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

// TestFeaturesAreNew: a feature that the previous release has needs no gate any more.
func TestFeaturesAreNew(t *testing.T) {
	previous, last := reflect.ValueOf(FeaturesOf(OldestWritten)), reflect.ValueOf(FeaturesOf(LastFormat))
	for i := range last.NumField() {
		if previous.Field(i).Bool() || !last.Field(i).Bool() {
			t.Errorf("%s is always on, or never: remove it", last.Type().Field(i).Name)
		}
	}
}
