package config

import (
	"maps"
	"strings"
	"testing"
)

func TestMessageExpiryInAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "c.yaml", "message-expiry:\n  - meters/+/command=1d\n  - '# = 90s'\n  - id=7/x=2h\n")
	c, err := load(t, nil, "--node-id=a", "--config=c.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if want := map[string]uint32{"meters/+/command": 86400, "#": 90, "id=7/x": 7200}; !maps.Equal(c.MessageExpiry, want) {
		t.Errorf("got %v", c.MessageExpiry)
	}
}

func TestMessageExpiryThatYAMLHides(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, want := range map[string]string{
		"message-expiry:\n  - #=1h\n":           "put it in quotes",
		"message-expiry:\n  a/#: 1h\n":          "FILTER=TIME",
		"message-expiry:\n  - a/#: 1h\n":        "FILTER=TIME",
		"message-expiry:\n  a/x=1h\n  b/c=2h\n": "several items",
	} {
		write(t, "c.yaml", text)
		if _, err := load(t, nil, "--node-id=a", "--config=c.yaml"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestBadMessageExpiry(t *testing.T) {
	for text, want := range map[string]string{
		"a=1s,":         "want FILTER=TIME",
		"a=0s":          `filter "a": want whole seconds`,
		"a=1500ms":      "whole seconds",
		"a=-1h":         "whole seconds",
		"a=137y":        "whole seconds",
		"a=":            "whole seconds",
		"=1s":           `filter "": `,
		"a/#/b=1s":      `filter "a/#/b": `,
		"a=30":          "with a unit",
		"a=1s b=2s":     "several items",
		"a=1.5h;b=2s":   "several items",
		"cmd/%u/#=1h":   "write +",
		"a=1s,a=2s":     "given twice",
		"$share/g/a=1s": "nobody can publish there",
		"$SYS/#=1s":     "nobody can publish there",
	} {
		if err := parseMessageExpiry(&Config{}, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

// FuzzMessageExpiry: what is accepted is printed in a form that means the same.
func FuzzMessageExpiry(f *testing.F) {
	for _, seed := range []string{"off", "a/+=1d, # =90s", "a=b=136y"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var c, again Config
		if parseMessageExpiry(&c, text) != nil {
			return
		}
		if err := parseMessageExpiry(&again, formatMessageExpiry(&c)); err != nil || !maps.Equal(c.MessageExpiry, again.MessageExpiry) {
			t.Errorf("%v became %v, %v", c.MessageExpiry, again.MessageExpiry, err)
		}
	})
}
