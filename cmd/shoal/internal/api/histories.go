package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// Histories defines and queries the histories of the cluster. The methods of histories.Service say what each does.
type Histories interface {
	Replays
	List(context.Context) (report.Page[histories.Status], error)
	Status(ctx context.Context, name string) (histories.Status, error)
	ListInTenant(context.Context, *topic.Namespace) (report.Page[histories.Status], error)
	StatusInTenant(ctx context.Context, name string, ns *topic.Namespace) (histories.Status, error)
	Add(context.Context, histories.Definition) (histories.Status, error)
	Change(context.Context, histories.Change) (histories.Status, error)
	Preview(context.Context, histories.Change) (histories.Preview, error)
	Remove(context.Context, histories.Removal) (histories.Status, error)
	Messages(ctx context.Context, q histories.Query, limit int) (histories.Messages, error)
	Stats(ctx context.Context, q histories.Query, field string, every time.Duration) (histories.Stats, error)
	Samples(ctx context.Context, q histories.Query, fields []string, limit int) (histories.Samples, error)
}

var historyEndpoints = []endpoint{
	get("/api/v1/histories", listHistories).forTenants(),
	post("/api/v1/histories", addHistory),
	get("/api/v1/history", showHistory, "name").forTenants(),
	post("/api/v1/history/change", changeHistory),
	post("/api/v1/history/preview", previewHistory),
	post("/api/v1/history/remove", removeHistory),
	get("/api/v1/history/messages", readHistory, paged("name", "filter", "since", "until", "readings")...).withRole(Read).withMany("filter").compact().forTenants(),
	get("/api/v1/history/samples", historySamples, paged("name", "filter", "since", "until", "field", "device", "csv", "time_zone")...).
		withRole(Read).withMany("filter", "field").compact().forTenants(),
	get("/api/v1/history/stats", historyStats, "name", "filter", "since", "until", "field", "device", "interval", "cursor").withRole(Read).withMany("filter").forTenants(),
	get("/api/v1/readings", listReadings, paged("search", "filter", "client", "field", "silent_for", "limits", "only", "order", "problems_first", "monitor", "group_level", "exclude", "max_age", "window", "count")...).
		withRole(Read).withMany("field", "exclude").forTenants(),
	get("/api/v1/readings/view", func(r *request) (readingsView, error) { return readingsView{r.backend.ReadingsView}, nil }).forTenants(),
}

// withHistory calls f for the history with a name, and converts its errors.
func withHistory[T any](r *request, name string, f func(Histories) (T, error)) (answer T, err error) {
	if name == "" {
		return answer, &Refusal{http.StatusBadRequest, "name: is missing; want that of a history"}
	}
	answer, err = f(r.backend.Histories)
	return answer, historyRefusal(err)
}

func historyRefusal(err error) error {
	switch {
	case errors.As(err, new(histories.Invalid)):
		err = &Refusal{http.StatusBadRequest, err.Error()}
	case errors.As(err, new(histories.NotFound)):
		err = &Refusal{http.StatusNotFound, err.Error()}
	case errors.As(err, new(histories.Conflict)):
		err = &Refusal{http.StatusConflict, err.Error()}
	}
	return err
}

func listHistories(r *request) (report.Page[histories.Status], error) {
	return r.backend.Histories.List(r.Context())
}

func showHistory(r *request) (histories.Status, error) {
	return withHistory(r, r.query.Name, func(h Histories) (histories.Status, error) { return h.Status(r.Context(), r.query.Name) })
}

// editHistory is withHistory for a change, which it logs.
func editHistory(r *request, name string, edit func(Histories) (histories.Status, error)) (histories.Status, error) {
	s, err := withHistory(r, name, edit)
	r.logChange(err, "history", access.Logged(name), "topics", s.Topics, "max_age_seconds", s.MaxAgeSeconds, "max_bytes", s.MaxBytes, "keys", access.Logged(s.Text()), "messages", s.Messages)
	return s, err
}

func addHistory(r *request, d histories.Definition) (histories.Status, error) {
	return editHistory(r, d.Name, func(h Histories) (histories.Status, error) { return h.Add(r.Context(), d) })
}

func changeHistory(r *request, c histories.Change) (histories.Status, error) {
	return editHistory(r, c.Name, func(h Histories) (histories.Status, error) { return h.Change(r.Context(), c) })
}

func previewHistory(r *request, c histories.Change) (histories.Preview, error) {
	p, err := withHistory(r, c.Name, func(h Histories) (histories.Preview, error) { return h.Preview(r.Context(), c) })
	r.logRead(err, "history", access.Logged(c.Name), "topic", access.Logged(c.For))
	return p, err
}

func removeHistory(r *request, b histories.Removal) (histories.Status, error) {
	return editHistory(r, b.Name, func(h Histories) (histories.Status, error) { return h.Remove(r.Context(), b) })
}

// queryHistory logs the first of a series of requests for the same topics. A chart asks again and again.
func queryHistory[T any](r *request, ask func(Histories, histories.Query) (T, error)) (T, error) {
	filters := slices.DeleteFunc(r.URL.Query()["filter"], func(f string) bool { return f == "" })
	q := histories.Query{Name: r.query.Name, Filters: filters, Since: r.query.Since, Until: r.query.Until, Cursor: r.query.Cursor, WithReadings: r.query.withReadings, Device: r.query.device}
	answer, err := withHistory(r, q.Name, func(h Histories) (T, error) { return ask(h, q) })
	r.logRead(err, "history", access.Logged(q.Name), "topic", access.Logged(strings.Join(q.Filters, ", ")))
	return answer, err
}

func readHistory(r *request) (histories.Messages, error) {
	return queryHistory(r, func(h Histories, q histories.Query) (histories.Messages, error) {
		return h.Messages(r.Context(), q, r.query.Limit)
	})
}

func historyStats(r *request) (histories.Stats, error) {
	return queryHistory(r, func(h Histories, q histories.Query) (histories.Stats, error) {
		return h.Stats(r.Context(), q, r.query.Field, r.query.Interval)
	})
}

func historySamples(r *request) (histories.Samples, error) {
	return queryHistory(r, func(h Histories, q histories.Query) (histories.Samples, error) {
		if r.query.zone != nil && !r.query.asCSV {
			return histories.Samples{}, &Refusal{http.StatusBadRequest, "time_zone: is only for csv=true"}
		}
		fields := r.URL.Query()["field"]
		page, err := h.Samples(r.Context(), q, fields, r.query.Limit)
		if r.query.asCSV {
			page.ToCSV(fields, r.query.zone)
		}
		return page, err
	})
}
