//test:package serial

package value

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// expect compares the result for each text: a value, or "!" and a part of the error.
func expect[T any](t *testing.T, parse func(string) (T, error), cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		got, err := parse(text)
		if part, fails := strings.CutPrefix(want, "!"); fails {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%q: %v, %v; want an error with %q", text, got, err, part)
			}
		} else if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestInt(t *testing.T) {
	expect(t, Int, map[string]string{
		"20": "20", "020": "20", "009": "9", "+5": "5", "-5": "-5", `"7"`: "7", " 7\r": "7", "1_000": "1000", "1e+06": "1000000", "5.0": "5", "0x10": "16", "0o20": "16",
		"": "!", "1.5": "!", "1/2": "!", "4/2": "!", "1 000": "!", "10k": "!", "1e9999": "!", "1,000": "!ambiguous", "1.000": "!ambiguous", "1.000.000": "!ambiguous",
		"9223372036854775807": "9223372036854775807", "9223372036854775808": "!too large",
	})
}

func TestFloat(t *testing.T) {
	expect(t, Float, map[string]string{"020": "20", ".5": "0.5", "'0.01'": "0.01", "1.000": "1", "0,5": "!ambiguous", "NaN": "!", ".inf": "!", "1e999": "!too large"})
}

func TestSize(t *testing.T) {
	expect(t, Size, map[string]string{
		"0": "0", "020": "20", "100B": "100", "100 bytes": "100", "64k": "64000", "64KiB": "65536", "10MB": "10000000", "10mb": "10000000", "10\u00a0MB": "10000000",
		"1Gi": "1073741824", "1gib": "1073741824", "1G": "1000000000", "1.5GiB": "1610612736", "0.1KiB": "102", "1.048576e+06": "1048576", "0x1b": "27",
		"512m": "!write 512MiB or 512MB", "10Mb": "!bits", "1,5GB": "!ambiguous", "1.500MB": "!ambiguous", "0.0001KiB": "!less than a byte", "9000000TiB": "!too large",
		"": "!", "GiB": "!", "-1": "!", "-1MB": "!", "1.5": "!", "1XB": "!", "1MBs": "!", "80%": "!",
	})
}

func TestDuration(t *testing.T) {
	expect(t, Duration, map[string]string{
		"0": "0s", "90s": "1m30s", "7d": "168h0m0s", "1d12h": "36h0m0s", "1.5d": "36h0m0s", "1w": "168h0m0s", "1h 30min": "1h30m0s", "30 Seconds": "30s", "010S": "10s", "-1d": "-24h0m0s",
		"": "!", "-": "!", "5": "!", "1d12": "!", "d": "!", "1y": "8760h0m0s", "1:30": "!", "1d-1h": "!", "1M": "!ambiguous", "1,5h": "!ambiguous", "200000d": "!too large",
	})
}

func TestBoolAndWord(t *testing.T) {
	expect(t, Bool, map[string]string{"True": "true", "yes": "true", "ON": "true", "1": "true", "No": "false", `"false"`: "false", "off": "false", "": "!", "2": "!", "maybe": "!"})
	expect(t, func(text string) (string, error) { return Word(text, "off", "drop-new", "auto") }, map[string]string{
		"OFF": "off", "false": "off", "Drop_New": "drop-new", "true": "!want off, drop-new or auto", "": "!",
	})
}

// FuzzValues: what the standard library reads has the same meaning here, and each result is read
// back from its plain form.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"020", "1.5GiB", "10 MB", "1d12h", "'1e6'", "-0x1f", "1.000"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := Int(text)
		if want, stdErr := strconv.ParseInt(text, 10, 64); stdErr == nil && len(text) < 100 && (err != nil || n != want) {
			t.Errorf("Int: %d, %v", n, err)
		}
		size, sizeErr := Size(text)
		if size < 0 || err == nil && n >= 0 && (sizeErr != nil || size != n) {
			t.Errorf("Size: %d, %v; Int: %d", size, sizeErr, n)
		}
		x, err := Float(text)
		if want, stdErr := strconv.ParseFloat(text, 64); stdErr == nil && err == nil && x != want {
			t.Errorf("Float: %v, want %v", x, want)
		}
		if d, err := Duration(text); err == nil {
			if again, err := Duration(d.String()); err != nil || again != d || d < 0 && !strings.Contains(text, "-") {
				t.Errorf("Duration: %v, then %v, %v", d, again, err)
			}
		} else if _, stdErr := time.ParseDuration(text); stdErr == nil {
			t.Errorf("Duration: %v", err)
		}
	})
}

// TestVisibleShellWord: a client that chooses its name cannot add a command to those that people copy.
func TestVisibleShellWord(t *testing.T) {
	for name, want := range map[string]string{
		"plc-7": "plc-7", "": "''", "a/#": "'a/#'", "a\r": `$'a\r'`, "a\xff": `$'a\xff'`,
		"plc 7": `'plc 7'`, "a'; reboot; '": `'a'\''; reboot; '\'''`, "ü$(x)": `'ü$(x)'`, "a\x1b'\\ü": `$'a\x1b\x27\x5c\xc3\xbc'`,
	} {
		if got := VisibleShellWord(name); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}

func TestDurationTextIsShortAndExact(t *testing.T) {
	for _, text := range []string{"0s", "500ms", "10s", "10m", "1m30s", "1h", "10h30m", "1h30s", "36h", "7d"} {
		if d, err := Duration(text); err != nil || DurationText(d) != text {
			t.Errorf("%s: got %s, %v", text, DurationText(d), err)
		}
	}
}
