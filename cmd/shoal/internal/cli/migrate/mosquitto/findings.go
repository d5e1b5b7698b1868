package mosquitto

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// severity says what a difference from Mosquitto means for the move.
type severity int

const (
	note    severity = iota // clients can move
	blocker                 // clients or messages would be left behind
	closing                 // a blocker that would let clients do more than before: its listeners are not opened
)

// remark is a difference that counts only if no later line with the same key replaces its setting.
type remark struct {
	severity
	*setting
	text string
}

// remarks belong to a listener, or to all of them.
type remarks []remark

func (r *remarks) add(v severity, s *setting, format string, args ...any) {
	*r = append(*r, remark{v, s, fmt.Sprintf(format, args...)})
}

// forget removes the remarks about earlier lines with the key of s.
func (r *remarks) forget(s *setting) {
	*r = slices.DeleteFunc(*r, func(m remark) bool { return m.key == s.key })
}

// closes reports whether a remark keeps listeners closed.
func (r remarks) closes() bool {
	return slices.ContainsFunc(r, func(m remark) bool { return m.severity == closing })
}

// finding is a line of the report, about one or more settings of a file.
type finding struct {
	severity
	file, text string
	lines      []int // empty for the file as a whole
	keys       []string
}

func (f *finding) String() string {
	if len(f.lines) == 0 {
		return printable(fmt.Sprintf("%s: %s", f.file, f.text))
	}
	var lines []string
	for _, n := range slices.Compact(slices.Sorted(slices.Values(f.lines))) {
		lines = append(lines, strconv.Itoa(n))
	}
	return printable(fmt.Sprintf("%s:%s: %s: %s", f.file, strings.Join(lines, ","), strings.Join(f.keys, ", "), f.text))
}

// firstLine puts findings about the whole file after the others.
func (f *finding) firstLine() int {
	if len(f.lines) == 0 {
		return math.MaxInt
	}
	return slices.Min(f.lines)
}

// report adds a finding. Settings of a file with the same text share one.
func (o *output) report(v severity, s *setting, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	i := slices.IndexFunc(o.findings, func(f *finding) bool { return f.text == text && f.file == s.file })
	if i < 0 {
		i = len(o.findings)
		o.findings = append(o.findings, &finding{severity: v, file: s.file, text: text})
	}
	if f := o.findings[i]; s.line > 0 {
		f.lines = append(f.lines, s.line)
		if !slices.Contains(f.keys, s.key) {
			f.keys = append(f.keys, s.key)
		}
	}
}

func (o *output) reportAll(all remarks) {
	for _, m := range all {
		o.report(m.severity, m.setting, "%s", m.text)
	}
}

// printable replaces what a terminal would obey, and what would end a comment of YAML.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) {
			return r
		}
		return '?'
	}, text)
}
