package mosquitto

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

const (
	// maxFileBytes is a hundred times Mosquitto's example with all its comments.
	maxFileBytes = 4 << 20
	// maxErrors is enough to see that a file is no mosquitto.conf.
	maxErrors = 20
	// maxCount is the largest number that Mosquitto reads.
	maxCount = math.MaxInt32
)

// setting is one line of a file. A line of 0 stands for the whole file.
type setting struct {
	file  string
	line  int
	key   string
	value string // the rest of the line, without blanks at its ends
}

func (s *setting) errorf(format string, args ...any) error {
	return fmt.Errorf("%s:%d: %s: %w", printable(s.file), s.line, printable(s.key), fmt.Errorf(format, args...))
}

// text returns the whole rest of the line.
func (s *setting) text() (string, error) {
	if s.value == "" {
		return "", s.errorf("has no value")
	}
	return s.value, nil
}

// words returns the words of the value up to a comment.
func (s *setting) words() ([]string, error) {
	words := strings.Fields(s.value)
	if i := slices.IndexFunc(words, func(w string) bool { return w[0] == '#' }); i >= 0 {
		words = words[:i]
	}
	if len(words) == 0 {
		return nil, s.errorf("has no value")
	}
	return words, nil
}

// is reports whether the first word of the value is one of these, which blanks separate.
func (s *setting) is(values string) bool {
	words, err := s.words()
	return err == nil && slices.Contains(strings.Fields(values), words[0])
}

func (s *setting) truth() (bool, error) {
	words, err := s.words()
	if err == nil && !s.is("true 1 false 0") {
		err = s.errorf("%q: want true or false", words[0])
	}
	return s.is("true 1"), err
}

// number reads a decimal number, or a hexadecimal one as Mosquitto 2.1 does.
func (c *conversion) number(s *setting, low, high int) (int, error) {
	words, err := s.words()
	if err != nil {
		return 0, err
	}
	digits, base := words[0], 10
	if hex, ok := strings.CutPrefix(strings.ToLower(digits), "0x"); ok {
		digits, base = hex, 16
	}
	n, err := strconv.ParseInt(digits, base, 0)
	if err != nil || n < int64(low) || n > int64(high) {
		return 0, s.errorf("%q: want a whole number from %d to %d", words[0], low, high)
	}
	if base == 10 && digits[0] == '0' && n > 7 {
		c.report(note, s, "read as %d, as by Mosquitto 2.0; for 2.1 the leading 0 makes it octal", n)
	}
	return int(n), nil
}

// limit reads a number of which 0 and everything below mean that there is no limit. It returns 0 then.
func (c *conversion) limit(s *setting, high int) (int, error) {
	if words, err := s.words(); err == nil {
		if n, err := strconv.Atoi(words[0]); err == nil && n < 0 {
			return 0, nil
		}
	}
	return c.number(s, 0, high)
}

// fileName reads the name of a file or a directory, which may have blanks.
func (c *conversion) fileName(s *setting) (string, error) {
	name, err := s.text()
	if err != nil {
		return "", err
	}
	if i := strings.Index(strings.ReplaceAll(name, "\t", " "), " #"); i >= 0 && !exists(name) {
		name = strings.TrimSpace(name[:i])
		c.report(note, s, "the comment is left out; Mosquitto takes it for a part of the name")
	}
	if printable(name) != name {
		return "", s.errorf("%q has a character that cannot be printed", name)
	}
	return name, nil
}

// nodeFile is fileName for a file that the node will open.
func (c *conversion) nodeFile(s *setting) (string, error) {
	name, err := c.fileName(s)
	if err == nil && isRelative(name) {
		c.report(note, s, "the path is relative: start Shoal in the directory in which Mosquitto was started, or write the whole path")
	}
	return name, err
}

// isRelative also knows the paths of Windows, whichever system converts them.
func isRelative(path string) bool {
	return path[0] != '/' && path[0] != '\\' && !strings.HasPrefix(path[1:], ":")
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// fail records an error.
func (c *conversion) fail(err error) {
	switch {
	case len(c.errs) < maxErrors:
		c.errs = append(c.errs, err)
	case len(c.errs) == maxErrors:
		c.errs = append(c.errs, errors.New("and more errors"))
	}
}

// read reads a file. Only the main one may include others.
func (c *conversion) read(path string, main bool) {
	data, err := filewatch.ReadTextAtMost(path, maxFileBytes)
	if err != nil {
		c.fail(err)
		return
	}
	outer := c.scope
	c.scope = scope{current: &c.implied}
	for _, s := range parse(path, string(data)) {
		switch {
		case len(c.errs) > maxErrors:
			return
		case s.key != "include_dir":
			err = c.apply(s)
		case main:
			err = c.include(s)
		default:
			err = nil
			c.report(note, s, "ignored, because Mosquitto accepts it in the main file only")
		}
		if err != nil {
			c.fail(err)
		}
	}
	c.scope = outer
}

// parse returns the lines that are neither empty nor comments.
func parse(path, text string) (all []*setting) {
	n := 0
	for line := range strings.Lines(text) {
		n++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		s := &setting{file: path, line: n, key: line}
		if end := strings.IndexFunc(line, unicode.IsSpace); end > 0 {
			s.key, s.value = line[:end], strings.TrimSpace(line[end:])
		}
		all = append(all, s)
	}
	return all
}

// include reads the files of a directory in Mosquitto's order.
func (c *conversion) include(s *setting) error {
	dir, err := c.fileName(s)
	if err != nil {
		return err
	}
	if beside := filepath.Join(filepath.Dir(s.file), dir); isRelative(dir) && !exists(dir) && exists(beside) {
		dir = beside
		c.report(note, s, "read from %s; Mosquitto looks for it in the directory in which it was started", dir)
	}
	if _, err := os.Stat(dir); err != nil {
		return s.errorf("%w; convert the file where this directory is, or remove the line", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return s.errorf("%w", err)
	}
	slices.SortFunc(entries, func(a, b os.DirEntry) int { return includeOrder(a.Name(), b.Name()) })
	for _, e := range entries {
		if name := e.Name(); strings.HasSuffix(name, ".conf") && name != ".conf" {
			c.read(filepath.Join(dir, name), false)
		}
	}
	return nil
}

// includeOrder compares byte by byte, so that A comes before a, and a before B.
func includeOrder(a, b string) int {
	upper := func(c byte) byte {
		if 'a' <= c && c <= 'z' {
			return c - 'a' + 'A'
		}
		return c
	}
	return slices.CompareFunc([]byte(a), []byte(b), func(x, y byte) int {
		return cmp.Or(cmp.Compare(upper(x), upper(y)), cmp.Compare(x, y))
	})
}

// apply takes one setting.
func (c *conversion) apply(s *setting) error {
	for _, prefix := range []string{"auth_opt_", "plugin_opt_"} {
		if option, ok := strings.CutPrefix(s.key, prefix); ok {
			return pluginOption(c, s, option)
		}
	}
	if slices.Contains(bridgeKeys, s.key) {
		if c.bridge == nil {
			return s.errorf("belongs to a bridge, but there is no connection line above it")
		}
		return c.applyToBridge(c.bridge, s)
	}
	f, ok := settings[s.key]
	if !ok {
		key, known := fmt.Sprintf("%.60s", s.key), append(slices.Sorted(maps.Keys(settings)), bridgeKeys...)
		return fmt.Errorf("%s:%d: unknown key %q; the nearest known one is %q", printable(s.file), s.line, key, config.Nearest(key, append(known, "include_dir")))
	}
	return f(c, s)
}
