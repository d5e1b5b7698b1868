//test:package serial

package field

import (
	"testing"
	"time"
)

func TestNumbers(t *testing.T) {
	for text, want := range map[string]int64{"21": 21, "21.0": 21, "2.1e1": 21, "010.0": 10, "9007199254740993.0": 9007199254740993,
		"21.5": 0, "1e19": 0, "1e999999999": 0, "1/1": 0, "0x10": 0, "": 0} {
		if got, ok := (Value{Kind: Number, Text: text}).Int(); got != want || ok != (want != 0) {
			t.Errorf("%q: %d, %v; want %d", text, got, ok, want)
		}
	}
	want := time.Unix(1700000000, 250e6)
	for _, text := range []string{"1700000000.25", "1700000000250", "1.70000000025e15", "1700000000250000000"} {
		if got, ok := (Value{Kind: Number, Text: text}).UnixTime(); !ok || !got.Equal(want) {
			t.Errorf("%s: %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"-1", "1e30", "2024-01-01"} {
		if got, ok := (Value{Kind: Number, Text: text}).UnixTime(); ok {
			t.Errorf("%s is taken for %v", text, got)
		}
	}
}
