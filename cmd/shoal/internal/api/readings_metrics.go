package api

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
)

const (
	metricsType = "text/plain; version=0.0.4; charset=utf-8"

	// A scrape has room for 100,000 topics with one field. The two extremes of a window come on top. It keeps
	// less than its text in memory.
	maxScrapeSeries, maxScrapeBytes = 300_000, 40 << 20
	// sampleBytes is the most that a line has beside its labels.
	sampleBytes = 70
	// maxScrapes is how many scrapes a node holds in memory at a time: those of a pair of Prometheus servers. Others wait.
	maxScrapes = 2
	// scrapePageRows is how many rows a scrape asks for at a time.
	scrapePageRows = 20_000
	// scrapeTimeout is Prometheus' default. A shorter one comes in a header.
	scrapeTimeout = 10 * time.Second
	// collectShare is the part of the timeout in which values are collected. The rest is for a late page, and for sending.
	collectShare = 0.7
)

// gap is a reason why a scrape may lack values.
type gap string

const (
	gapReading     gap = "reading"
	gapUnavailable gap = "unavailable"
	gapFull        gap = "full"
	gapCut         gap = "cut"
	gapEmpty       gap = "empty"
)

var readingMetricsEndpoint = endpoint{
	method: http.MethodGet, path: "/api/v1/readings/metrics", role: Read, respond: (*Server).sendReadingMetrics,
	params: []string{"filter", "field", "group_level", "exclude", "max_age", "window"}, repeated: []string{"field", "exclude"},
}

// sendReadingMetrics answers 200 also if values are missing, because Prometheus takes nothing from another status.
func (s *Server) sendReadingMetrics(w http.ResponseWriter, r *request) {
	q, err := scrapeQueryOf(r)
	if err != nil {
		writeProblem(w, err.Error(), http.StatusBadRequest)
		return
	}
	timeout := timeoutOfScrape(r.Header)
	ctx, cancel := context.WithTimeout(r.Context(), time.Duration(collectShare*float64(timeout)))
	defer cancel()
	found := &scrape{gaps: map[gap]bool{}}
	select {
	case s.scrapes <- struct{}{}:
		defer func() { <-s.scrapes }()
		found.collect(ctx, r.backend.Readings, q)
	case <-ctx.Done():
		found.note(gapUnavailable, "this node is busy with other scrapes")
	}
	if len(found.topics) > 0 {
		r.logRead(nil, "topic", access.Logged(r.query.Filter))
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout)) // a slow reader keeps others waiting
	w.Header().Set("Content-Type", metricsType)
	w.Header().Set("Vary", "Accept-Encoding")
	if !acceptsGzip(r.Header) {
		found.write(w)
		return
	}
	w.Header().Set("Content-Encoding", "gzip")
	packed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	found.write(packed)
	packed.Close() // if it fails, the client has gone
}

// scrapeQueryOf takes the named fields for those with thresholds. The numbers are in Prometheus' rules.
func scrapeQueryOf(r *request) (readings.Query, error) {
	q, err := readingsQueryOf(r)
	if q.Limit, q.NoTrends, q.Follow, q.NoCount = scrapePageRows, true, true, true; err != nil || q.MaxAge == 0 && q.Window == 0 {
		return q, err
	}
	if len(q.Fields) == 0 {
		name := "max_age"
		if q.Window > 0 {
			name = "window"
		}
		return q, fmt.Errorf("%s: needs the parameter field, which names the fields that have thresholds", name)
	}
	q.Limits = readings.Limits{}
	for _, field := range q.Fields {
		q.Limits[field] = readings.Bounds{}
	}
	return q, nil
}

func timeoutOfScrape(h http.Header) time.Duration {
	if seconds, err := strconv.ParseFloat(h.Get("X-Prometheus-Scrape-Timeout-Seconds"), 64); err == nil && seconds > 0 && seconds < scrapeTimeout.Seconds() {
		return time.Duration(seconds * float64(time.Second))
	}
	return scrapeTimeout
}

// acceptsGzip does not weigh preferences: a client that states some gets plain text.
func acceptsGzip(h http.Header) bool {
	for name := range strings.SplitSeq(h.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(name) == "gzip" {
			return true
		}
	}
	return false
}

// scrape is one answer. It is collected before it is sent, because the format wants all lines of a metric together.
type scrape struct {
	topics, values []sample
	series, bytes  int
	gaps           map[gap]bool
	// detail explains the first gap that has a text, to somebody who asks with curl.
	detail string
}

// sample is a topic or one of its fields.
type sample struct {
	labels string
	number float64
	wallUs int64 // 0 if it is not known
	// These add series, and leave the number as it is.
	isTooOld bool
	doubt    readings.Doubt
	rivals   *readings.Rivals
	// window is nil without that parameter. unchecked is why no threshold can be checked with it, or "".
	window    *readings.Window
	unchecked string
}

func (s *scrape) note(g gap, detail string) {
	if s.gaps[g] = true; s.detail == "" {
		s.detail = detail
	}
}

func (s *scrape) collect(ctx context.Context, from Readings, q readings.Query) {
	for from != nil {
		l, err := from.List(ctx, q)
		if err != nil {
			s.note(gapUnavailable, err.Error())
			return
		}
		s.noteGapsOf(&l)
		for i := range l.Items {
			if !s.add(&l.Items[i], len(q.Fields) > 0) {
				s.note(gapCut, "the answer is too large: choose a narrower filter, or fewer fields")
				return
			}
		}
		if l.More == 0 {
			break
		}
		if q.After = l.Next; l.Next == "" || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			s.note(gapCut, "the time of the scrape is up: choose a narrower filter, or fewer fields")
			return
		}
	}
	if s.series == 0 && len(s.gaps) == 0 {
		s.note(gapEmpty, "no history has a topic that matches the filter")
	}
}

func (s *scrape) noteGapsOf(l *readings.List) {
	if len(l.Problems) > 0 {
		s.note(gapUnavailable, strings.Join(l.Problems, "; "))
	}
	if !l.SearchingBefore.IsZero() {
		s.note(gapReading, "")
	}
	if l.Full {
		s.note(gapFull, "")
	}
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func label(name, text string) string {
	return name + `="` + labelEscapes.Replace(strings.ToValidUTF8(text, "\uFFFD")) + `"`
}

// add takes all of a row, or reports that there is no room for it. A field that was asked for says itself if it was left out.
func (s *scrape) add(r *readings.Row, hasAskedFields bool) bool {
	if r.Reading {
		s.note(gapReading, "")
		return true
	}
	if r.Cut && !hasAskedFields {
		s.note(gapCut, fmt.Sprintf("topic %s has too many fields: name those that you want", access.Logged(r.Name())))
	}
	topic := sample{labels: label("topic", r.Name()), wallUs: r.Time.UnixMicro()}
	if r.Offline && s.gaps[gapReading] { // the death is known, and perhaps not the last message before it
		topic.wallUs = 0
	}
	series, bytes := s.series+1, s.bytes+sampleBytes+len(topic.labels)
	values, places := s.values, make(map[string]int, len(r.Values))
	for i := range r.Values {
		v := &r.Values[i]
		if v.Unknown == readings.StillReading && !r.Offline {
			s.note(gapReading, "")
			continue
		}
		x := sampleOf(r, v, topic.labels+","+label("field", v.Field))
		x.addWindow(r, v)
		if at, isTaken := places[x.labels]; isTaken { // the names differ only in bytes that are not UTF-8
			values[at].number, values[at].wallUs = math.NaN(), 0
			continue
		}
		lines := 2
		if x.isTooOld {
			lines++
		}
		if x.doubt != "" {
			lines++
		}
		if x.unchecked != "" {
			lines++
		}
		if x.rivals != nil {
			lines += 2
		}
		if series, bytes = series+lines, bytes+lines*(sampleBytes+len(x.labels)); bytes > maxScrapeBytes {
			return false
		}
		places[x.labels], values = len(values), append(values, x)
	}
	if series > maxScrapeSeries || bytes > maxScrapeBytes {
		return false
	}
	s.topics, s.values, s.series, s.bytes = append(s.topics, topic), values, series, bytes
	return true
}

// sampleOf has NaN for a value that cannot be checked. That ends the former number, and a rule can fire for it.
func sampleOf(r *readings.Row, v *readings.Value, labels string) sample {
	x := sample{labels: labels, number: math.NaN()}
	if r.Offline {
		return x
	}
	if v.Unknown != "" {
		x.rivals = v.Rivals // of a field in several topics
		return x
	}
	if x.wallUs = r.Time.UnixMicro(); !v.Time.IsZero() {
		x.wallUs = v.Time.UnixMicro()
	}
	if v.Number != nil {
		x.number, x.isTooOld, x.doubt, x.rivals = *v.Number, v.TooOld, v.Doubt, v.Rivals
	}
	return x
}

// addWindow has one reason for all that keeps a threshold from being checked, so that a rule needs one series.
func (x *sample) addWindow(r *readings.Row, v *readings.Value) {
	if x.window = v.Window; x.window == nil {
		return
	}
	switch x.rivals = v.Rivals; {
	case r.Offline:
		x.unchecked = "offline"
	case !v.Unchecked:
	case v.Unknown != "":
		x.unchecked = string(v.Unknown)
	case v.Window.Gap != "" && v.Window.Gap != readings.WindowReading:
		x.unchecked = "window_" + string(v.Window.Gap)
	case v.TooOld:
		x.unchecked = "too_old"
	case v.Window.Gap == readings.WindowReading: // shoal_readings_incomplete says so
	case v.Doubt != "":
		x.unchecked = "doubt_" + string(v.Doubt)
	default:
		x.unchecked = "no_number"
	}
}

func (s *scrape) writeWindows(begin func(name, help string) func(labels, number string)) {
	line := begin("shoal_reading_window_max", "The highest of the latest value of a field and its samples in the window.")
	for _, x := range s.values {
		if x.window != nil && x.window.Max != nil {
			line(x.labels, strconv.FormatFloat(x.window.Max.Number, 'g', -1, 64))
		}
	}
	line = begin("shoal_reading_window_min", "The lowest of the latest value of a field and its samples in the window.")
	for _, x := range s.values {
		if x.window != nil && x.window.Min != nil {
			line(x.labels, strconv.FormatFloat(x.window.Min.Number, 'g', -1, 64))
		}
	}
	line = begin("shoal_reading_window_unchecked", "1 if a threshold cannot be checked for the window. Otherwise there is no series.")
	for _, x := range s.values {
		if x.unchecked != "" {
			line(x.labels+","+label("reason", x.unchecked), "1")
		}
	}
}

func (s *scrape) write(to io.Writer) {
	w := bufio.NewWriterSize(to, 32<<10)
	defer w.Flush() // if it fails, the client has gone
	begin := func(name, help string) (line func(labels, number string)) {
		fmt.Fprintf(w, "# HELP %s %s\n# TYPE %[1]s gauge\n", name, help)
		return func(labels, number string) { fmt.Fprintf(w, "%s{%s} %s\n", name, labels, number) }
	}
	writeTimes := func(line func(labels, number string), samples []sample) {
		for _, x := range samples {
			if x.wallUs != 0 {
				line(x.labels, strconv.FormatFloat(float64(x.wallUs)/1e6, 'f', -1, 64))
			}
		}
	}

	if s.detail != "" {
		fmt.Fprintf(w, "# incomplete: %q\n", s.detail)
	}
	line := begin("shoal_readings_incomplete", "1 if topics or values may be missing from this answer for this reason.")
	for _, g := range []gap{gapReading, gapUnavailable, gapFull, gapCut, gapEmpty} {
		number := "0"
		if s.gaps[g] {
			number = "1"
		}
		line(label("reason", string(g)), number)
	}
	line = begin("shoal_reading_value", "The latest value of a field. NaN if it cannot be checked.")
	for _, x := range s.values {
		line(x.labels, strconv.FormatFloat(x.number, 'g', -1, 64))
	}
	line = begin("shoal_reading_too_old", "1 if the latest value of a field is older than max_age. Otherwise there is no series.")
	for _, x := range s.values {
		if x.isTooOld {
			line(x.labels, "1")
		}
	}
	line = begin("shoal_reading_doubt", "1 if the value may not be the present one of one sensor; shoal readings names the remedy. Otherwise there is no series.")
	for _, x := range s.values {
		if x.doubt != "" {
			line(x.labels+","+label("reason", string(x.doubt)), "1")
		}
	}
	line = begin("shoal_reading_rival_value", "The lowest and the highest of other numbers that may be the present value. Most fields have none.")
	for _, x := range s.values {
		if x.rivals != nil {
			line(x.labels+`,bound="min"`, strconv.FormatFloat(x.rivals.Min, 'g', -1, 64))
			line(x.labels+`,bound="max"`, strconv.FormatFloat(x.rivals.Max, 'g', -1, 64))
		}
	}
	if slices.ContainsFunc(s.values, func(x sample) bool { return x.window != nil }) {
		s.writeWindows(begin)
	}
	writeTimes(begin("shoal_reading_timestamp_seconds", "When the history stored the latest value of a field."), s.values)
	writeTimes(begin("shoal_topic_last_message_timestamp_seconds", "When the history stored the last message of a topic."), s.topics)
}
