package operate

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
)

const (
	statusOK, statusProblem = "OK", "PROBLEM"
	// shownExampleBytes keeps the summary short enough for a monitoring system.
	shownExampleBytes = 120
	// A sample is marked as old if it was taken more than usualDelay seconds before it arrived.
	usualDelay = 60
)

// readingsReport is the result of "shoal readings", and its JSON. Only a check has a Status and a Summary.
type readingsReport struct {
	Status  string `json:"status,omitempty"`
	Summary string `json:"summary,omitempty"`
	// These count topics.
	Topics    int `json:"topics"`
	Outside   int `json:"outside"`
	Unchecked int `json:"unchecked"`
	Stale     int `json:"stale"`
	// Unmatched are the fields with limits that no topic has.
	Unmatched []string `json:"unmatched,omitempty"`
	// Skipped counts the topics to which no limit applies, and Similar has fields that may have been meant.
	Skipped int      `json:"skipped,omitempty"`
	Similar []string `json:"similar,omitempty"`
	// CheckedSince is present if retention has cut the window short.
	CheckedSince time.Time `json:"checked_since,omitzero"`
	// Incomplete says why topics or values may be missing.
	Incomplete []string       `json:"incomplete,omitempty"`
	Items      []readings.Row `json:"items"`

	hasHistory bool
	// isPending: a later answer may be more complete.
	isPending bool
}

// add takes a page. Only the first one has the counts of all.
func (r *readingsReport) add(page *readings.List, isFirst bool) {
	isReading := !page.SearchingBefore.IsZero()
	for _, row := range page.Items {
		isReading = isReading || row.Reading
		for _, v := range row.Values {
			isReading = isReading || v.Unknown == readings.StillReading
		}
	}
	reasons := page.Problems
	if isReading {
		reasons = append(reasons, "older messages are still being read (see --wait)")
	}
	r.isPending = r.isPending || len(reasons) > 0
	if page.Full {
		reasons = append(reasons, fmt.Sprintf("topics may be missing, because the memory for readings is used up: it has dropped some that begin with %q", page.FullAt))
	}
	if page.More > 0 && page.Next == "" {
		reasons = append(reasons, "further topics cannot be listed")
	}
	for _, reason := range reasons {
		if !slices.Contains(r.Incomplete, reason) {
			r.Incomplete = append(r.Incomplete, reason)
		}
	}
	if page.CheckedSince.After(r.CheckedSince) {
		r.CheckedSince = page.CheckedSince
	}
	if isFirst {
		r.Topics, r.Skipped, r.Similar, r.Unmatched, r.hasHistory = page.Topics, page.Skipped, page.Similar, page.Unmatched, len(page.Histories) > 0
	}
	r.Items = append(r.Items, page.Items...)
	r.Topics = max(r.Topics, len(r.Items)) // topics may have come since the first page
}

func (r *readingsReport) whyEmpty() string {
	if !r.hasHistory {
		return "no history keeps these topics (see shoal history add)"
	}
	return "no topic matches"
}

// similarNote ends the summary. It is no problem in a row that has the reading with a limit, because cabinet.temp may need none.
func (r *readingsReport) similarNote() string {
	if len(r.Similar) == 0 {
		return ""
	}
	note := "; "
	if r.Skipped > 0 {
		note += fmt.Sprintf("%d of %d skipped; ", r.Skipped, r.Topics)
	}
	return note + "similar fields are not checked (" + clipLine(strings.Join(r.Similar, ", "), shownExampleBytes) + "): give each its own --min or --max"
}

// judge sets the counts, the status and the summary. It counts the rows, so that the summary agrees with the table.
func (r *readingsReport) judge() {
	var problems []string
	count := func(what string, example func(*readings.Row) (string, bool)) (n int) {
		first := ""
		for i := range r.Items {
			if text, ok := example(&r.Items[i]); ok {
				n, first = n+1, cmp.Or(first, text)
			}
		}
		if n > 0 {
			problems = append(problems, fmt.Sprintf("%d of %d %s (%s%s)", n, r.Topics, what, first, strings.Repeat(", ...", min(n-1, 1))))
		}
		return n
	}
	r.Outside = count("outside limits", firstValue(func(v readings.Value) bool { return v.Outside }))
	r.Unchecked = count("cannot be checked", firstValue(func(v readings.Value) bool { return v.Unchecked }))
	r.Stale = count("stale", func(row *readings.Row) (string, bool) {
		return clipLine(quoteName(row.Name()), shownExampleBytes), row.Stale
	})
	if advice := r.firstAdvice(); advice != "" {
		problems = append(problems, advice)
	}
	switch {
	case len(r.Incomplete) > 0:
		problems = append(problems, "incomplete: "+strings.Join(r.Incomplete, "; "))
	case r.Topics == 0:
		problems = append(problems, r.whyEmpty())
	default:
		for _, field := range r.Unmatched {
			problems = append(problems, fmt.Sprintf("no topic has the field %q", field))
		}
	}
	if r.Status, r.Summary = statusProblem, strings.Join(problems, "; "); len(problems) == 0 {
		r.Status, r.Summary = statusOK, fmt.Sprintf("%d of %d topics pass", r.Topics-r.Skipped, r.Topics)
		if r.Skipped > 0 {
			r.Summary += "; the others have no field with a limit"
		}
		if !r.CheckedSince.IsZero() {
			r.Summary += "; checked only since " + localTimeText(r.CheckedSince) + ", because a history has deleted its older messages"
		}
	}
	// Nagios and its heirs take what follows a | for measurements.
	r.Summary = strings.ReplaceAll(visibleLine(r.Summary+r.similarNote()), "|", `\x7c`)
}

// firstAdvice explains the first doubt or missing field that keeps a threshold from being checked.
func (r *readingsReport) firstAdvice() string {
	for i := range r.Items {
		for _, v := range r.Items[i].Values {
			if v.Unchecked && v.Advice != "" && (v.Window == nil || v.Window.Gap == "") {
				return clipLine(quoteName(r.Items[i].Name()), shownExampleBytes) + ": " + v.Advice
			}
		}
	}
	return ""
}

var gapTexts = map[readings.Gap]string{
	readings.WindowReading: "its window is still being read", readings.WindowNoNumber: "a sample in the window was no number",
	readings.WindowUnreadable: "a payload in the window was unreadable", readings.WindowNoBirth: "an alias in the window has no birth",
	readings.WindowLeftOut: "the memory for windows is used up",
}

// firstValue returns a function that describes the first such value of a row.
func firstValue(is func(readings.Value) bool) func(*readings.Row) (string, bool) {
	return func(row *readings.Row) (string, bool) {
		i := slices.IndexFunc(row.Values, is)
		if i < 0 {
			return "", false
		}
		l := readingLine{row, &row.Values[i]}
		text := clipLine(strings.TrimSpace(quoteName(row.Name())+" "+quoteName(l.value.Field))+" = "+l.shown(), shownExampleBytes)
		if w := l.value.Window; w != nil && w.Worst != nil {
			text += fmt.Sprintf(", worst %s at %s", exactText(&w.Worst.Number), localTimeText(w.Worst.Time))
		} else if w != nil && w.Gap != "" && (l.value.Number != nil || w.Gap != readings.WindowNoNumber) {
			text += ", " + gapTexts[w.Gap]
		}
		if l.value.TooOld {
			text += ", " + secondsText(l.ageSeconds()+l.lateSeconds()) + " old"
		}
		return text, true
	}
}

func (r *readingsReport) write(cmd *cobra.Command, form string, q *readingsQuery) error {
	out := cmd.OutOrStdout()
	if form == "json" {
		return cli.WriteJSON(out, r)
	}
	if r.Status == statusProblem || r.Status == statusOK && !q.onlyProblems {
		to := out
		if form == "csv" {
			to = cmd.ErrOrStderr()
		}
		if _, err := fmt.Fprintf(to, "%s: %s\n", r.Status, r.Summary); err != nil {
			return err
		}
	}
	var lines []readingLine
	for i := range r.Items {
		row := &r.Items[i]
		for j := range row.Values {
			lines = append(lines, readingLine{row, &row.Values[j]})
		}
		if len(row.Values) == 0 {
			lines = append(lines, readingLine{row, new(readings.Value)})
		}
	}
	format := readingFormat
	if q.hasChosenWindow() { // a script may rely on the columns without it
		format.csvHead = slices.Concat(format.csvHead, []string{"window_min", "window_min_time", "window_max", "window_max_time"})
		format.csvRow = func(l *readingLine) []string { return append(readingFormat.csvRow(l), l.windowCells()...) }
	}
	rows := newRowWriter(out, form, format)
	return errors.Join(rows.write(lines), rows.close())
}

// readingLine is one field of a topic. A topic without the fields that were asked for has a line with an empty value.
type readingLine struct {
	row   *readings.Row
	value *readings.Value
}

func (l *readingLine) number() string { return exactText(l.value.Number) }

func (l *readingLine) windowCells() (cells []string) {
	w := cmp.Or(l.value.Window, new(readings.Window))
	for _, s := range []*readings.Sample{w.Min, w.Max} {
		if s == nil {
			cells = append(cells, "", "")
		} else {
			cells = append(cells, exactText(&s.Number), s.Time.UTC().Format(exportTime))
		}
	}
	return cells
}

// exactText has all digits, and an exponent only where they would be many. It is "" for nil.
func exactText(n *float64) string {
	if n == nil {
		return ""
	}
	if size := math.Abs(*n); size != 0 && (size < 1e-9 || size >= 1e21) {
		return strconv.FormatFloat(*n, 'e', -1, 64)
	}
	return strconv.FormatFloat(*n, 'f', -1, 64)
}

// shown prefers the text: it has the unit, and the digits that a float64 lacks.
func (l *readingLine) shown() string { return orDash(cmp.Or(quoteName(l.value.Text), l.number())) }

func (l *readingLine) ageSeconds() uint64 { return *cmp.Or(l.value.AgeSeconds, &l.row.AgeSeconds) }

// lateSeconds is how long before its arrival the sample was taken.
func (l *readingLine) lateSeconds() uint64 {
	if l.value.SampleTime.IsZero() {
		return 0
	}
	return uint64(max(cmp.Or(l.value.Time, l.row.Time).Sub(l.value.SampleTime).Seconds(), 0))
}

// marks uses the names of the API.
func (l *readingLine) marks() string {
	var marks []string
	mark := func(is bool, name string) {
		if is && !slices.Contains(marks, name) {
			marks = append(marks, name)
		}
	}
	mark(l.value.Outside, "outside")
	w := cmp.Or(l.value.Window, new(readings.Window))
	if w.Worst != nil {
		marks = append(marks, "worst="+exactText(&w.Worst.Number)+"@"+localTimeText(w.Worst.Time))
	}
	mark(l.value.Unchecked, "unchecked")
	mark(w.Gap != "", "window_"+string(w.Gap))
	mark(l.value.Unknown != "", string(l.value.Unknown))
	mark(l.value.Doubt != "", "doubt_"+string(l.value.Doubt))
	mark(l.value.TooOld, "too_old")
	mark(l.lateSeconds() > usualDelay, "old_sample="+secondsText(l.ageSeconds()+l.lateSeconds()))
	mark(l.row.Stale, "stale")
	mark(l.row.Offline, "offline")
	mark(l.row.Reading, string(readings.StillReading))
	mark(l.row.Cut, "cut")
	return strings.Join(marks, " ")
}

var readingFormat = rowFormat[readingLine]{
	tableHead: "TOPIC\tFIELD\tVALUE\tAGE\tMARKS",
	tableRow: func(l *readingLine) string {
		return strings.Join([]string{quoteName(l.row.Name()), orDash(quoteName(l.value.Field)), l.shown(), secondsText(l.ageSeconds()), orDash(quoteName(l.marks()))}, "\t")
	},
	csvHead: []string{"topic", "field", "number", "text", "time", "age_seconds", "marks"},
	csvRow: func(l *readingLine) []string {
		at := l.value.Time
		if at.IsZero() {
			at = l.row.Time
		}
		return []string{textCell(l.row.Name()), textCell(l.value.Field), l.number(), textCell(l.value.Text), at.UTC().Format(exportTime), fmt.Sprint(l.ageSeconds()), textCell(l.marks())}
	},
}
