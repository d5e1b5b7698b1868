package field

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// directive is a letter of strftime: the part of a time that it gives, what it matches, and its layout for package time.
type directive struct{ part, pattern, layout string }

var directives = map[byte]directive{
	'Y': {"year", `\d{4}`, "2006"}, 'y': {"year", `\d\d`, "06"},
	'm': {"month", `\d\d?`, "1"}, 'b': {"month", `[a-z]{3}`, "Jan"}, 'B': {"month", `[a-z]+`, "January"},
	'd': {"day", `\d\d?`, "2"}, 'e': {"day", `\d\d?`, "2"},
	'a': {"weekday", `[a-z]{3}`, "Mon"}, 'A': {"weekday", `[a-z]+`, "Monday"},
	'H': {"hour", `\d\d?`, "15"}, 'I': {"hour", `\d\d?`, "3"}, 'p': {"half of the day", `[ap]m`, "PM"},
	'M': {"minute", `\d\d?`, "4"}, 'S': {"second", `\d\d?`, "5"}, 'f': {"fraction", `\d{1,9}`, ".999999999"},
	'z': {"zone", `Z|UTC|GMT|[+-]\d\d(?::?\d\d)?`, "-0700"},
}

// timeFormat is a format of strftime. It has a pattern of its own, because a layout of package time cannot have
// arbitrary text between its parts. Libraries misread what devices send: itchyny/timefmt-go takes 31.02. for 3 March,
// and ncruces/go-strftime refuses "pm" and the offset +05:30. Both refuse nanoseconds for %f, and GMT for %z.
type timeFormat struct {
	pattern *regexp.Regexp
	// letters has the directive of each group in pattern, and layout their layouts with | between them.
	letters, layout string
}

const wantTimeFormat = `want a format such as "%d.%m.%Y %H:%M:%S", or unix, unix-ms, unix-us or unix-ns`

const maxTimeFormatBytes = 256

func parseTimeFormat(text string) (*timeFormat, error) {
	if len(text) > maxTimeFormatBytes {
		return nil, fmt.Errorf("want at most %d bytes", maxTimeFormatBytes)
	}
	text = strings.NewReplacer("%%", "%%", "%F", "%Y-%m-%d", "%T", "%H:%M:%S", "%:z", "%z", "%-", "%", "%L", "%f").Replace(text)
	f, pattern, has := new(timeFormat), "", map[string]bool{}
	for rest, isFirst := text, true; ; isFirst = false {
		literal, after, found := strings.Cut(rest, "%")
		if pattern += strings.ReplaceAll(regexp.QuoteMeta(literal), " ", " +"); !found {
			break
		}
		if after == "" {
			return nil, errors.New("ends with %; write %% for that sign")
		}
		letter := after[0]
		d, ok := directives[letter]
		switch rest = after[1:]; {
		case letter == '%':
			pattern += "%"
			continue
		case !ok:
			return nil, fmt.Errorf("%%%.1s is unknown; want %s", after, "%Y %y %m %b %B %d %a %A %H %I %p %M %S %f or %z")
		case has[d.part]:
			return nil, fmt.Errorf("has the %s twice; %%m is the month, and %%M the minute", d.part)
		case d.pattern == `\d\d?` && (literal == "" && !isFirst || strings.HasPrefix(rest, "%")):
			d.pattern = `\d\d` // without separators, only the width tells the parts apart
		}
		if letter == 'S' && !strings.Contains(text, "%f") {
			d.pattern += `(?:[.,]\d+)?`
		}
		has[d.part], pattern, f.letters, f.layout = true, pattern+"("+d.pattern+")", f.letters+string(letter), f.layout+"|"+d.layout
	}
	if !has["year"] || !has["month"] || !has["day"] {
		return nil, errors.New("lacks the year, the month or the day; " + wantTimeFormat)
	}
	if f.has('I') != f.has('p') {
		return nil, errors.New("want %I together with %p for AM and PM, or %H for 24 hours")
	}
	var err error
	f.pattern, err = regexp.Compile("(?i)^" + pattern + "$")
	return f, err
}

func (f *timeFormat) has(letter byte) bool { return strings.IndexByte(f.letters, letter) >= 0 }

// parse takes a time without a zone for UTC.
func (f *timeFormat) parse(text string) (time.Time, bool) {
	parts := f.pattern.FindStringSubmatch(strings.ToUpper(text))
	if parts == nil {
		return time.Time{}, false
	}
	parts = parts[1:]
	for i, part := range parts {
		switch {
		case f.letters[i] == 'f':
			parts[i] = "." + part
		case f.letters[i] == 'z' && part[0] >= 'A':
			parts[i] = "+0000"
		case f.letters[i] == 'z':
			parts[i] = (strings.Replace(part, ":", "", 1) + "00")[:5]
		}
	}
	t, err := time.Parse(f.layout, "|"+strings.Join(parts, "|"))
	return t, err == nil
}
