package api

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
)

type readingsFunc func(context.Context, readings.Query) (readings.List, error)

func (f readingsFunc) List(ctx context.Context, q readings.Query) (readings.List, error) {
	return f(ctx, q)
}

func scrapedServer(audit io.Writer, f readingsFunc) *Server {
	s := New(Config{
		Tokens: func() []Token { return []Token{{Name: "prometheus", Role: Read, secret: reads}} },
		Log:    slog.New(slog.DiscardHandler), Audit: slog.New(slog.NewJSONHandler(audit, nil)),
	})
	s.Attach(Backend{Readings: f})
	return s
}

func serverWith(l readings.List) *Server {
	return scrapedServer(io.Discard, func(context.Context, readings.Query) (readings.List, error) { return l, nil })
}

// scrapeText returns the body of an answer, whose status must be 200.
func scrapeText(t *testing.T, s *Server, query string, header ...string) string {
	t.Helper()
	r, w := httptest.NewRequest(http.MethodGet, "/api/v1/readings/metrics?"+query, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+reads)
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	if s.http.Handler.ServeHTTP(w, r); w.Code != http.StatusOK {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// gapsIn returns the reasons for which a scrape is incomplete, and its other samples.
func gapsIn(text string) (gaps string, samples []string) {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, `shoal_readings_incomplete{reason="`); ok {
			if reason, isSet := strings.CutSuffix(rest, "\"} 1\n"); isSet {
				gaps = strings.TrimSpace(gaps + " " + reason)
			}
		} else if line[0] != '#' {
			samples = append(samples, line)
		}
	}
	return gaps, samples
}

// TestScrapeHasNoOldNumber: a number is exact. What cannot be checked is NaN, and what is not known yet is missing.
func TestScrapeHasNoOldNumber(t *testing.T) {
	at := time.UnixMicro(1_800_000_000_000_001)
	s := serverWith(readings.List{SearchingBefore: at, Items: []readings.Row{
		{Topic: "a\"\\\n", Time: at, Values: []readings.Value{
			{Field: "", Number: new(0.30000000000000004)},
			{Field: "earlier", Number: new(1.0), Time: at.Add(-time.Minute)},
			{Field: "text", Text: "ERR"},
			{Field: "moved", Number: new(60.0), Unknown: readings.Moved},
			{Field: "old", Unknown: readings.StillReading},
			{Field: "\xb0", Number: new(2.0)},
			{Field: "\xb5", Number: new(3.0)},
		}},
		{Topic: "behind", Time: at, Reading: true, Values: []readings.Value{{Field: "temp", Unknown: readings.StillReading}}},
		{Topic: "dead", Time: at, Offline: true, Values: []readings.Value{{Field: "temp", Number: new(60.0)}}},
	}})
	const want = `shoal_reading_value{topic="a\"\\\n",field=""} 0.30000000000000004
shoal_reading_value{topic="a\"\\\n",field="earlier"} 1
shoal_reading_value{topic="a\"\\\n",field="text"} NaN
shoal_reading_value{topic="a\"\\\n",field="moved"} NaN
shoal_reading_value{topic="a\"\\\n",field="�"} NaN
shoal_reading_value{topic="dead",field="temp"} NaN
shoal_reading_timestamp_seconds{topic="a\"\\\n",field=""} 1800000000.000001
shoal_reading_timestamp_seconds{topic="a\"\\\n",field="earlier"} 1799999940.000001
shoal_reading_timestamp_seconds{topic="a\"\\\n",field="text"} 1800000000.000001
shoal_topic_last_message_timestamp_seconds{topic="a\"\\\n"} 1800000000.000001
`
	text := scrapeText(t, s, "")
	if gaps, samples := gapsIn(text); gaps != "reading" || strings.Join(samples, "") != want {
		t.Errorf("the answer is\n%s", text)
	}
	packed, err := gzip.NewReader(strings.NewReader(scrapeText(t, s, "", "Accept-Encoding", "br, gzip")))
	if err != nil {
		t.Fatal(err)
	}
	if unpacked, err := io.ReadAll(packed); err != nil || string(unpacked) != text {
		t.Errorf("with gzip: %v\n%s", err, unpacked)
	}
}

func TestScrapeSaysWhyItIsIncomplete(t *testing.T) {
	rows := []readings.Row{{Topic: "t", Time: time.Now()}}
	for i, c := range []struct {
		list        readings.List
		query, want string
	}{
		{readings.List{Items: rows}, "", ""},
		{readings.List{}, "", "empty"},
		{readings.List{Items: rows, Full: true}, "", "full"},
		{readings.List{Items: rows, Problems: []string{"two\nlines"}}, "", "unavailable"},
		{readings.List{Items: rows, SearchingBefore: time.Now()}, "", "reading"},
		{readings.List{Items: rows, More: 1}, "", "cut"},
		{readings.List{Items: []readings.Row{{Topic: "t", Time: time.Now(), Cut: true}}}, "", "cut"},
		{readings.List{Items: []readings.Row{{Topic: "t", Time: time.Now(), Cut: true}}}, "field=temp", ""},
	} {
		if gaps, samples := gapsIn(scrapeText(t, serverWith(c.list), c.query)); gaps != c.want || len(samples) != len(c.list.Items) {
			t.Errorf("case %d: incomplete for %q, want %q; samples %q", i, gaps, c.want, samples)
		}
	}
}

// endlessTopics has ever more pages of topics with one field.
func endlessTopics(field string, pause time.Duration) readingsFunc {
	return func(_ context.Context, q readings.Query) (l readings.List, err error) {
		time.Sleep(pause)
		last, _ := strconv.Atoi(q.After)
		for i := range 1000 {
			l.Next = strconv.Itoa(last + 1 + i)
			l.Items = append(l.Items, readings.Row{Topic: l.Next, Time: time.Now(), Values: []readings.Value{{Field: field, Number: new(1.0)}}})
		}
		l.More = 1
		return l, nil
	}
}

func TestScrapeIsBoundedInSize(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	synctest.Test(t, func(t *testing.T) { // so that time cuts nothing
		gaps, samples := gapsIn(scrapeText(t, scrapedServer(io.Discard, endlessTopics("temp", 0)), ""))
		if gaps != "cut" || len(samples) != maxScrapeSeries || !strings.Contains(samples[len(samples)-1], `"100000"`) {
			t.Errorf("%d series, incomplete for %q", len(samples), gaps)
		}
		text := scrapeText(t, scrapedServer(io.Discard, endlessTopics(strings.Repeat("x", 5000), 0)), "")
		if gaps, _ := gapsIn(text); gaps != "cut" || len(text) > maxScrapeBytes || len(text) < maxScrapeBytes*9/10 {
			t.Errorf("%d bytes, incomplete for %q", len(text), gaps)
		}
	})
}

func TestScrapeEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := scrapedServer(io.Discard, endlessTopics("temp", time.Second*3/4))
		for header, timeout := range map[string]time.Duration{"": 10 * time.Second, "3": 3 * time.Second, "NaN": 10 * time.Second} {
			began := time.Now()
			gaps, samples := gapsIn(scrapeText(t, s, "", "X-Prometheus-Scrape-Timeout-Seconds", header))
			if took := time.Since(began); gaps != "cut" || len(samples) == 0 || took >= timeout || took < timeout/2 {
				t.Errorf("timeout %q: %d series after %v, incomplete for %q", header, len(samples), took, gaps)
			}
		}
	})
}

// TestFewScrapesAtATime: the others wait, and get an answer in time.
func TestFewScrapesAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int32
		s := scrapedServer(io.Discard, func(ctx context.Context, _ readings.Query) (readings.List, error) {
			asked.Add(1)
			<-ctx.Done()
			time.Sleep(time.Second)
			return readings.List{}, errors.New("no leader")
		})
		for round := range int32(2) {
			var all sync.WaitGroup
			for range 5 {
				all.Go(func() {
					if gaps, _ := gapsIn(scrapeText(t, s, "")); gaps != "unavailable" {
						t.Errorf("incomplete for %q", gaps)
					}
				})
			}
			if all.Wait(); asked.Load() != (round+1)*maxScrapes {
				t.Errorf("%d scrapes have run after round %d", asked.Load(), round)
			}
		}
	})
}

// TestScrapesFollowAndAreAudited: the leader is told to read on, and a series of scrapes is logged once.
func TestScrapesFollowAndAreAudited(t *testing.T) {
	var audit bytes.Buffer
	s := scrapedServer(&audit, func(_ context.Context, q readings.Query) (readings.List, error) {
		if got := fmt.Sprintf("%s %q %t", q.Filter, q.Fields, q.Follow); got != `plant/# ["temp" ""] true` {
			t.Errorf("the query is %s", got)
		}
		return readings.List{Items: []readings.Row{{Topic: "plant/1"}}}, nil
	})
	for range 2 {
		scrapeText(t, s, "filter=plant/%23&field=temp&field=")
	}
	if log := audit.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `"by":"prometheus"`) || !strings.Contains(log, `"topic":"plant/#"`) {
		t.Errorf("the audit log is\n%s", log)
	}
}
