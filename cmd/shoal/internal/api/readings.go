package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// Readings has the latest values of the topics in all histories.
type Readings interface {
	List(context.Context, readings.Query) (readings.List, error)
}

// listReadings logs the first of a series of requests for the same topics. A page asks again and again.
func listReadings(r *request) (readings.List, error) {
	q := &r.query
	query, err := readingsQueryOf(r)
	if err != nil {
		return readings.List{}, err
	}
	if q.order.ProblemsFirst = q.problemsFirst; q.Cursor != "" && q.order != (readings.Order{}) {
		return readings.List{}, &Refusal{http.StatusBadRequest, "cursor: is only for the order topic, without problems_first"}
	}
	values := r.URL.Query()
	if query.NoCount = values.Get("count") != "" && !q.count; query.NoCount && q.order != (readings.Order{}) {
		return readings.List{}, &Refusal{http.StatusBadRequest, "count: false is only for the order topic, without problems_first"}
	}
	if values.Get("window") == "" {
		query.Window, query.IsWindowAuto = readings.DefaultWindow, true
	}
	query.Limits, _ = readings.ParseLimits(q.limits) // nil for none: parseQuery has checked it
	query.Search, query.Client, query.StaleAfter, query.Only = q.Search, q.Client, q.SilentFor, q.only
	query.Order, query.Limit, query.After, query.Follow, query.NoTrends = q.order, q.Limit, q.Cursor, q.isMonitor, q.isMonitor
	l, err := r.backend.Readings.List(r.Context(), query)
	describeRows(l.Items, r.backend.Devices)
	for i, p := range l.Problems {
		l.Problems[i] = peerquery.WithoutRPC(p)
	}
	if len(l.Items) > 0 {
		r.logRead(err, "topic", access.Logged(q.Filter), "client", access.Logged(q.Client))
	}
	return l, err
}

func describeRows(rows []readings.Row, d Devices) {
	for i := range rows {
		if i > 0 && rows[i].Publisher == rows[i-1].Publisher { // a gateway
			rows[i].Description = rows[i-1].Description
		} else {
			rows[i].Description = d.Description(rows[i].Publisher)
		}
	}
}

// readingsQueryOf reads the parameters that the list and the metrics share. An empty field names a payload that is one value.
func readingsQueryOf(r *request) (readings.Query, error) {
	values := r.URL.Query()
	q := readings.Query{
		Filter: r.query.Filter, GroupLevel: r.query.groupLevel, MaxAge: r.query.maxFieldAge, Window: r.query.window, IsWindowAuto: r.query.isWindowAuto,
		Fields: values["field"], Exclude: slices.DeleteFunc(values["exclude"], func(filter string) bool { return filter == "" }),
	}
	if len(q.Fields) > readings.MaxFields {
		return q, &Refusal{http.StatusBadRequest, fmt.Sprintf("field: want at most %d", readings.MaxFields)}
	}
	for _, name := range q.Fields {
		if err := payload.CheckFieldLength(name); err != nil {
			return q, &Refusal{http.StatusBadRequest, fmt.Sprintf("field %.100q: %v", name, err)}
		}
	}
	if len(q.Exclude) > readings.MaxExcluded {
		return q, &Refusal{http.StatusBadRequest, fmt.Sprintf("exclude: want at most %d; a filter such as plant/+/status excludes many topics", readings.MaxExcluded)}
	}
	for _, filter := range q.Exclude {
		if err := readings.CheckExclude(filter); err != nil {
			return q, &Refusal{http.StatusBadRequest, fmt.Sprintf("exclude %.300q: %v", filter, err)}
		}
	}
	return q, nil
}

// readingsView is the view with which the console's page of readings opens.
type readingsView struct {
	// Link is the setting http-readings-view: a link to that page, or its part after the question mark. It may be empty.
	Link string `json:"link"`
}
