package api

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// Query has the parameters of a request. An empty field does not restrict the answer.
type Query struct {
	// Client is one Client Identifier, Prefix the beginning of several.
	Client, Prefix string
	// Connected selects the clients that are connected, Away those that are not.
	Connected, Away bool
	// User is the authenticated user of the clients.
	User string
	// MinQueued is the lowest number of queued messages.
	MinQueued uint64
	// OfflineFor selects the persistent sessions of clients that have been away for so long.
	OfflineFor time.Duration
	// Filter is a Topic Filter for retained messages or for a trace. FilterPrefix is the beginning of the
	// Topic Filters of subscriptions.
	Filter, FilterPrefix string
	// MinAge is the minimum age of retained messages.
	MinAge time.Duration
	// Address is a banned address.
	Address string
	// Topic is a Topic Name.
	Topic string
	// All also selects the retained messages whose topics begin with $, if there is no Filter.
	All bool
	// Branch and Sort are those of topics.Query.
	Branch, Sort string
	// At is the time that a question is about, zero for now.
	At time.Time
	// For is how long a trace lasts.
	For time.Duration
	// Node is the name of a node: for sessions, the one to which the client is connected.
	Node string
	// Name is the name of a connector or of a user.
	Name string
	// Group is a group of users. Search is a part of a user's name, description or Client Identifier, or of a topic.
	Group, Search string
	// Tenant is the name of a tenant.
	Tenant string
	// Namespace, unless it is nil, leaves out the retained messages that have no name in it. Filter has the cluster's names.
	Namespace *topic.Namespace
	// Cursor is the one that the previous page returned, "" for the first page.
	Cursor string
	Limit  int
	// SilentFor and Denied are those of devices.Query.
	SilentFor time.Duration
	Denied    bool
	// DeleteSessions also deletes the persistent sessions of removed users.
	DeleteSessions bool
	// MaxAge is the maximum age of queued messages, and PayloadBytes how much of each payload is wanted.
	MaxAge       time.Duration
	PayloadBytes int
	// withoutHistories asks for a backup that has only the unread messages of histories.
	withoutHistories bool
	// Since, Until, Field and Interval belong to a query of a history.
	Since, Until time.Time
	Field        string
	Interval     time.Duration
	device       string
	// asCSV asks for samples as CSV, and zone for local times there and in an explanation.
	asCSV bool
	zone  *time.Location

	// These are those of readings.Query.
	order         readings.Order
	only, limits  string
	problemsFirst bool
	isMonitor     bool
	groupLevel    int
	maxFieldAge   time.Duration
	window        time.Duration
	isWindowAuto  bool
	// count is that of devices.Query.
	count bool
	// withReadings asks for the readings of each payload.
	withReadings bool
}

const defaultLimit = 100

// parameters are all parameters of URLs. Each function sets a field of a Query, or returns an error
// that names the valid values. It is not called for an empty value.
var parameters = map[string]func(q *Query, v string) error{
	"address": func(q *Query, v string) error {
		p, err := types.ParseNetwork(v)
		q.Address = types.NetworkText(p)
		return err
	},
	"client":        stringParam(func(q *Query) *string { return &q.Client }),
	"prefix":        stringParam(func(q *Query) *string { return &q.Prefix }),
	"filter_prefix": stringParam(func(q *Query) *string { return &q.FilterPrefix }),
	"node":          stringParam(func(q *Query) *string { return &q.Node }),
	"name":          stringParam(func(q *Query) *string { return &q.Name }),
	"connector":     stringParam(func(q *Query) *string { return &q.Name }),
	"user":          stringParam(func(q *Query) *string { return &q.User }),
	"group":         stringParam(func(q *Query) *string { return &q.Group }),
	"search":        stringParam(func(q *Query) *string { return &q.Search }),
	"tenant":        stringParam(func(q *Query) *string { return &q.Tenant }),
	"field":         stringParam(func(q *Query) *string { return &q.Field }),
	"device":        stringParam(func(q *Query) *string { return &q.device }),
	"since":         timeParam(func(q *Query) *time.Time { return &q.Since }),
	"until":         timeParam(func(q *Query) *time.Time { return &q.Until }),
	"cursor":        stringParam(func(q *Query) *string { return &q.Cursor }),
	"histories": func(q *Query, v string) error {
		if q.withoutHistories = v == "false"; v != "true" && v != "false" {
			return errors.New("want true or false")
		}
		return nil
	},
	"connected": func(q *Query, v string) error {
		q.Connected, q.Away = v == "true", v == "false"
		if !q.Connected && !q.Away {
			return errors.New("want true or false")
		}
		return nil
	},
	"backlog_gt": func(q *Query, v string) error {
		n, err := strconv.ParseUint(v, 10, 32)
		if err != nil {
			return errors.New("want a number of messages, such as 0")
		}
		q.MinQueued = n + 1
		return nil
	},
	"filter": func(q *Query, v string) error {
		q.Filter = v
		return topic.ValidateFilter(v)
	},
	"topic": func(q *Query, v string) error {
		q.Topic = v
		return topic.ValidateName(v)
	},
	"branch": func(q *Query, v string) error {
		if q.Branch = v; !strings.HasSuffix(v, "/") {
			return errors.New("want levels of a topic with a slash at the end, such as plant/line-4/")
		}
		return nil
	},
	"sort": func(q *Query, v string) error {
		if q.Sort = v; topics.Orders[v] == nil {
			return fmt.Errorf("want one of %s", strings.Join(slices.Sorted(maps.Keys(topics.Orders)), ", "))
		}
		return nil
	},
	"order": func(q *Query, v string) (err error) {
		q.order, err = readings.ParseOrder(v)
		return err
	},
	"only": func(q *Query, v string) error {
		q.only = v
		return readings.CheckOnly(v)
	},
	"limits": func(q *Query, v string) error {
		q.limits = v
		_, err := readings.ParseLimits(v)
		return err
	},
	"group_level": func(q *Query, v string) (err error) {
		q.groupLevel, err = readings.ParseGroupLevel(v)
		return err
	},
	"max_age": func(q *Query, v string) (err error) {
		if q.maxFieldAge, err = times.Duration(v); err != nil || q.maxFieldAge <= 0 {
			return errors.New("want a time above 0, such as 10m")
		}
		return nil
	},
	"window": func(q *Query, v string) (err error) {
		q.window, q.isWindowAuto, err = readings.ParseWindow(v)
		return err
	},
	"time_zone": func(q *Query, v string) (err error) {
		if q.zone, err = time.LoadLocation(v); err != nil || v == "Local" { // the zones of nodes may differ
			return errors.New("want a time zone such as Europe/Berlin")
		}
		return nil
	},
	"csv":             boolParam(func(q *Query) *bool { return &q.asCSV }),
	"monitor":         boolParam(func(q *Query) *bool { return &q.isMonitor }),
	"problems_first":  boolParam(func(q *Query) *bool { return &q.problemsFirst }),
	"readings":        boolParam(func(q *Query) *bool { return &q.withReadings }),
	"count":           boolParam(func(q *Query) *bool { return &q.count }),
	"all":             boolParam(func(q *Query) *bool { return &q.All }),
	"denied":          boolParam(func(q *Query) *bool { return &q.Denied }),
	"delete_sessions": boolParam(func(q *Query) *bool { return &q.DeleteSessions }),
	"at":              timeParam(func(q *Query) *time.Time { return &q.At }),
	"for": func(q *Query, v string) (err error) {
		if q.For, err = times.Duration(v); err != nil || q.For < time.Second || q.For > event.MaxWatch {
			return fmt.Errorf("want a time from 1s to %s", event.MaxWatch)
		}
		return nil
	},
	"older_than": func(q *Query, v string) (err error) {
		if q.MinAge, err = times.Duration(v); err != nil || q.MinAge < 0 {
			return errors.New("want a time, such as 24h")
		}
		return nil
	},
	"offline_for": func(q *Query, v string) (err error) {
		if q.OfflineFor, err = times.Duration(v); err != nil || q.OfflineFor < time.Second {
			return errors.New("want a time of a second or more, such as 720h")
		}
		return nil
	},
	"newer_than": func(q *Query, v string) (err error) {
		if q.MaxAge, err = times.Duration(v); err != nil || q.MaxAge < time.Millisecond {
			return errors.New("want a time above 0, such as 10m")
		}
		return nil
	},
	"interval": func(q *Query, v string) (err error) {
		if q.Interval, err = times.Duration(v); err != nil {
			return errors.New("want a time, such as 5m")
		}
		return nil
	},
	"payload_bytes": func(q *Query, v string) (err error) {
		if q.PayloadBytes, err = strconv.Atoi(v); err != nil || q.PayloadBytes < 1 || q.PayloadBytes > maxPayloadBytes {
			return fmt.Errorf("want a number from 1 to %d", maxPayloadBytes)
		}
		return nil
	},
	"silent_for": func(q *Query, v string) (err error) {
		if q.SilentFor, err = times.Duration(v); err != nil || q.SilentFor < 0 {
			return errors.New("want a time, such as 10m")
		}
		return nil
	},
	"limit": func(q *Query, v string) (err error) {
		if q.Limit, err = strconv.Atoi(v); err != nil || q.Limit < 1 || q.Limit > types.MaxLimit {
			return fmt.Errorf("want a number from 1 to %d", types.MaxLimit)
		}
		return nil
	},
}

func stringParam(field func(*Query) *string) func(*Query, string) error {
	return func(q *Query, v string) error {
		*field(q) = v
		return nil
	}
}

func timeParam(field func(*Query) *time.Time) func(*Query, string) error {
	return func(q *Query, v string) error {
		us, err := history.Since(v, time.Now())
		*field(q) = time.UnixMicro(int64(us)).UTC()
		return err
	}
}

func boolParam(field func(*Query) *bool) func(*Query, string) error {
	return func(q *Query, v string) error {
		if *field(q) = v == "true"; v != "true" && v != "false" {
			return errors.New("want true or false")
		}
		return nil
	}
}

// parseQuery reads the parameters of a URL.
func (e *endpoint) parseQuery(raw string) (Query, error) {
	q := Query{Limit: defaultLimit}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return q, err
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		v := values.Get(name)
		switch {
		case !slices.Contains(e.params, name):
			return q, fmt.Errorf("unknown parameter %q: want %s", name, cmp.Or(strings.Join(e.params, ", "), "none"))
		case slices.Contains(e.repeated, name): // the endpoint checks them
			continue
		case len(values[name]) > 1:
			return q, fmt.Errorf("parameter %q is given %d times", name, len(values[name]))
		case v == "" && name == "tenant" && e.method != http.MethodGet: // an unset variable must not select what is the operator's
			return q, errors.New("tenant is empty: give a value, or leave the parameter out")
		case v == "":
			continue
		}
		set := parameters[name]
		if name == "topic" && e.isStream { // a trace selects topics with a Topic Filter
			set = parameters["filter"]
		}
		if err := set(&q, v); err != nil {
			return q, fmt.Errorf("%s %.1000q: %w", name, v, err)
		}
	}
	// These two narrow each other, so an unset variable of a script would delete more than was meant.
	if e.method == http.MethodDelete && values.Has("user") && values.Has("prefix") && (q.User == "") != (q.Prefix == "") {
		return q, errors.New("user or prefix is empty: give a value, or leave the parameter out")
	}
	if e.method == http.MethodDelete && values.Has("offline_for") { // the same holds for it and each of these
		for _, name := range []string{"offline_for", "client", "prefix", "user"} {
			if values.Has(name) && values.Get(name) == "" {
				return q, fmt.Errorf("%s is empty: give a value, or leave the parameter out", name)
			}
		}
	}
	if q.Client != "" && q.Prefix != "" {
		return q, fmt.Errorf("prefix %q: cannot be combined with client", q.Prefix)
	}
	return q, nil
}
