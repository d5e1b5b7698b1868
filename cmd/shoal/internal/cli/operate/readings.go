package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// readingsQuery has the flags of "shoal readings".
type readingsQuery struct {
	api                    *apiClient
	fields, minima, maxima []string
	excluded               []string
	groupLevel             int
	silentFor, maxAge      time.Duration
	window, wait           time.Duration
	onlyProblems           bool
}

func readingsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "readings [FILTER]", Short: "Print the latest values of topics, and check them against thresholds", Args: cobra.MaximumNArgs(1),
		Long: `Print the latest value of each field, for the topics that a history keeps.

With --min, --max or --silent-for the command is a check, and its first line says OK or
PROBLEM. For CSV that line goes to standard error. A threshold applies to each topic that
has its field, and to every sample that has arrived in the last 5 minutes. So the check sees
a peak between two runs, and each device of a shared topic. A topic without the field cannot
be checked if FILTER names the reading, or if it has a similar field such as data.temp.

If a machine has several topics, --group-level makes one row of them. With 2, the topics
plant/oven-1/temp and plant/oven-1/rpm become the fields temp and rpm of plant/oven-1.

Exit codes of a check: 0 all is well; 3 a value is outside its thresholds, a topic is stale,
or something could not be checked; 1 if nobody could answer. Without a check, an
incomplete list has the code 1.`,
		Example: "  shoal readings 'plant/#' --output csv\n" +
			"  shoal readings 'plant/+/oven' --max temp=80 --min 'values[flow].v=2.5' --silent-for 10m\n" +
			"  shoal readings 'plant/#' --group-level 2 --exclude 'plant/oven-9/#' --max temp=80 --max-age 10m",
	}
	q := &readingsQuery{api: apiFlags(cmd)}
	output, flags := cli.OutputFlag(cmd, "table", "json", "csv"), cmd.Flags()
	flags.StringArrayVar(&q.fields, "field", nil, "print only this field, beside those with thresholds; may be repeated")
	flags.StringArrayVar(&q.minima, "min", nil, "lowest normal value, as FIELD=NUMBER, or NUMBER for a payload that is one value; may be repeated")
	flags.StringArrayVar(&q.maxima, "max", nil, "highest normal value, written as for --min; may be repeated")
	flags.DurationVar(&q.silentFor, "silent-for", 0, "a topic is stale if its last message is older than this, such as 10m")
	flags.IntVar(&q.groupLevel, "group-level", 0, "make one row of the topics that have this many first levels in common")
	flags.StringArrayVar(&q.excluded, "exclude", nil, "leave out a topic filter, or a row by its name, such as TOPIC#DEVICE; may be repeated")
	flags.DurationVar(&q.maxAge, "max-age", 0, "a field with --min or --max cannot be checked if its value is older than this, such as 10m")
	flags.DurationVar(&q.window, "window", readings.DefaultWindow, "apply --min and --max to every sample of this time, at most 24h; 0 for only the latest value")
	flags.DurationVar(&q.wait, "wait", 20*time.Second, "how long to wait for a complete answer, such as after an election")
	flags.BoolVar(&q.onlyProblems, "only-problems", false, "print only topics that fail the check; if all is well, a table is empty, which suits cron")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		values, err := q.parameters(args)
		if err != nil {
			return cli.Usage(err)
		}
		r, err := q.await(cmd.Context(), values)
		if err != nil {
			return err
		}
		if r.judge(); !q.isCheck() {
			r.Status, r.Summary = "", ""
		}
		if err := r.write(cmd, output.String(), q); err != nil {
			return err
		}
		switch {
		case q.isCheck() && r.Status != statusOK:
			return cli.Silent(cli.ExitNo)
		case len(r.Incomplete) > 0:
			return errors.New("the result is incomplete: " + visibleLine(strings.Join(r.Incomplete, "; ")))
		case r.Topics == 0:
			fmt.Fprintln(cmd.ErrOrStderr(), r.whyEmpty())
		}
		return nil
	}
	return cmd
}

func (q *readingsQuery) isCheck() bool { return len(q.minima)+len(q.maxima) > 0 || q.silentFor > 0 }

func (q *readingsQuery) hasChosenWindow() bool {
	return q.api.cmd.Flags().Changed("window") && q.window > 0
}

func (q *readingsQuery) parameters(filter []string) (url.Values, error) {
	limits, err := q.limits()
	switch {
	case err != nil:
		return nil, err
	case len(filter) > 0 && readings.NamesDevice(filter[0]):
		return nil, fmt.Errorf("%s: a filter selects topics, with a row for each device; write /# in place of #DEVICE, and leave devices out with --exclude TOPIC#DEVICE", value.Quoted(filter[0]))
	case q.silentFor <= 0 && q.api.cmd.Flags().Changed("silent-for"): // it would turn the check off
		return nil, errors.New("--silent-for: want a time above 0, such as 10m")
	case q.maxAge <= 0 && q.api.cmd.Flags().Changed("max-age"):
		return nil, errors.New("--max-age: want a time above 0, such as 10m")
	case q.maxAge > 0 && len(limits) == 0:
		return nil, errors.New("--max-age needs --min or --max; for the age of whole topics, use --silent-for")
	case readings.CheckWindow(q.window) != nil:
		return nil, fmt.Errorf("--window: %w", readings.CheckWindow(q.window))
	case q.hasChosenWindow() && len(limits) == 0:
		return nil, errors.New("--window needs --min or --max")
	case q.onlyProblems && !q.isCheck():
		return nil, errors.New("--only-problems needs --min, --max or --silent-for")
	}
	fields := slices.Clone(q.fields)
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if !slices.Contains(fields, name) {
			fields = append(fields, name)
		}
	}
	values := url.Values{"filter": filter, "field": fields, "monitor": {"true"}, "limit": {strconv.Itoa(types.MaxLimit)}}
	if len(limits) > 0 {
		text, err := json.Marshal(limits)
		if err != nil {
			return nil, err
		}
		values.Set("limits", string(text))
		if values.Set("window", readings.AutoWindow); q.api.cmd.Flags().Changed("window") {
			values.Set("window", q.window.String())
		}
	}
	if q.silentFor > 0 {
		values.Set("silent_for", q.silentFor.String())
	}
	if q.maxAge > 0 {
		values.Set("max_age", q.maxAge.String())
	}
	if q.api.cmd.Flags().Changed("group-level") {
		values.Set("group_level", strconv.Itoa(q.groupLevel))
		if _, err := readings.ParseGroupLevel(values.Get("group_level")); err != nil {
			return nil, fmt.Errorf("--group-level %d: %w", q.groupLevel, err)
		}
	}
	for _, filter := range q.excluded {
		if err := readings.CheckExclude(filter); err != nil {
			return nil, fmt.Errorf("--exclude %s: %w", value.Quoted(filter), err)
		}
		values.Add("exclude", filter)
	}
	if q.onlyProblems {
		values.Set("only", "marked")
	}
	return values, nil
}

func (q *readingsQuery) limits() (readings.Limits, error) {
	minima, err := parseBounds("--min", q.minima)
	if err != nil {
		return nil, err
	}
	maxima, err := parseBounds("--max", q.maxima)
	if err != nil {
		return nil, err
	}
	limits := readings.Limits{}
	for field, most := range maxima {
		limits[field] = readings.Bounds{Max: most}
	}
	for field, least := range minima {
		if most := maxima[field]; most != nil && *least > *most {
			return nil, fmt.Errorf("--min of %q is above its --max", field)
		}
		limits[field] = readings.Bounds{Min: least, Max: maxima[field]}
	}
	return limits, nil
}

// parseBounds splits at the last =, because the name of a field may have one.
func parseBounds(flag string, texts []string) (map[string]*float64, error) {
	bounds := map[string]*float64{}
	for _, text := range texts {
		at := strings.LastIndexByte(text, '=')
		field := text[:max(at, 0)]
		number, err := value.Float(text[at+1:])
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s %s: want FIELD=NUMBER, such as temp=80.5", flag, value.Quoted(text))
		case bounds[field] != nil:
			return nil, fmt.Errorf("%s is given twice for %q", flag, field)
		}
		bounds[field] = &number
	}
	return bounds, nil
}

// await asks until the answer is complete or --wait is over. Each request lets the leader read on.
func (q *readingsQuery) await(ctx context.Context, values url.Values) (*readingsReport, error) {
	for end := time.Now().Add(q.wait); ; {
		isLast := !time.Now().Before(end)
		r, err := q.fetch(ctx, values, isLast)
		// A node answers 503 during an election. An address at which nobody listens is worth no wait.
		var busy unreachableError
		isPending := err == nil && r.isPending || errors.As(err, &busy) && !errors.As(busy.error, new(*net.OpError))
		if isLast || !isPending {
			return r, err
		}
		select {
		case <-time.After(min(q.api.pollInterval, time.Until(end))):
		case <-ctx.Done():
			return nil, fmt.Errorf("list readings: %w", ctx.Err())
		}
	}
}

// fetch reads all pages. Unless isLast, it stops at one that is worth asking for again.
func (q *readingsQuery) fetch(ctx context.Context, values url.Values, isLast bool) (*readingsReport, error) {
	r := &readingsReport{Items: []readings.Row{}}
	values = maps.Clone(values)
	for {
		page, err := q.page(ctx, values)
		if err != nil {
			return nil, err
		}
		if r.add(page, !values.Has("cursor")); page.Next == "" || r.isPending && !isLast {
			return r, nil
		}
		values.Set("cursor", page.Next)
		values.Set("count", "false")
	}
}

// page takes an answer of any size, unlike api.call.
func (q *readingsQuery) page(parent context.Context, values url.Values) (*readings.List, error) {
	ctx, cancel := context.WithTimeout(parent, requestTimeout)
	defer cancel()
	resp, err := q.api.send(ctx, "list readings", http.MethodGet, "/api/v1/readings?"+values.Encode(), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	page := new(readings.List)
	if err := json.NewDecoder(resp.Body).Decode(page); err != nil {
		return nil, fmt.Errorf("list readings: read answer of %s: %w", resp.Request.URL.Host, err)
	}
	return page, nil
}
