// Package histories defines, queries and monitors histories for the HTTP API, and applies those of the node's
// configuration. A history keeps the past messages of some topics, up to a size or an age, so that they can be read
// again.
//
// The messages and the definitions are in the shards, not here. cluster/internal/state/spool/DESIGN.md has the design,
// and docs/reference/history.md the promises.
package histories

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/declared"
	shoalpb "github.com/shoalmq/shoal/proto"
)

type (
	// Invalid is the error for a request with a wrong value. Its text begins with the name of that.
	Invalid struct{ error }
	// NotFound is the error for a history that does not exist.
	NotFound struct{ error }
	// Conflict is the error for a request that does not fit the cluster's state.
	Conflict struct{ error }
)

func notFound(name string) error {
	return NotFound{fmt.Errorf(`there is no history %q: "shoal history list" has their names`, name)}
}

// Service is the part of one node. It is safe for concurrent use.
type Service struct {
	node     *cluster.Node
	log      *slog.Logger
	declared declarations
	// turns bounds the queries that run at once, and so their memory and processor time.
	turns  chan struct{}
	births *births
}

// New returns the service of a node whose configuration declares some histories. They are added by Run.
func New(node *cluster.Node, log *slog.Logger, dataDir string, definitions []Definition) *Service {
	s := &Service{node: node, log: log, declared: declarations{changed: task.NewSignal()}, turns: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 2))}
	s.births = newBirths(func(ctx context.Context, r *shoalpb.HistoryRequest) (*shoalpb.HistoryReply, error) {
		return node.Leads.AskHistory(ctx, r)
	})
	s.declared.applied = declared.At[note](filepath.Join(dataDir, appliedName))
	s.Declare(definitions)
	return s
}

// Definition says what a history keeps.
type Definition struct {
	Name string `json:"name"`
	// Topics: Topic Filters.
	Topics []string `json:"topics"`
	// MaxAgeSeconds: absent or 0 for no limit.
	MaxAgeSeconds uint64 `json:"max_age_seconds,omitempty"`
	// MaxBytes is the limit for its messages before compression. 2^50 (1125899906842624) stands for no limit. Absent or 0 for no limit if it has a max_age_seconds, otherwise for 1 GiB.
	MaxBytes uint64 `json:"max_bytes,omitempty"`
	Keys
}

func (d *Definition) check() error {
	if err := history.CheckName(d.Name); err != nil {
		return Invalid{fmt.Errorf("name %.100q: %w", d.Name, err)}
	}
	if err := history.CheckFilters(d.Topics); err != nil {
		return Invalid{fmt.Errorf("topics: %w", err)}
	}
	if err := history.CheckMaxAge(float64(d.MaxAgeSeconds)); err != nil {
		return Invalid{fmt.Errorf("max_age_seconds: %w", err)}
	}
	if err := history.CheckMaxBytes(d.MaxBytes); err != nil {
		return Invalid{fmt.Errorf("max_bytes: %w", err)}
	}
	if _, err := d.parse(); err != nil {
		return Invalid{err}
	}
	return nil
}

func (d *Definition) maxBytes() uint64 {
	if d.MaxAgeSeconds != 0 {
		return cmp.Or(d.MaxBytes, history.UnlimitedBytes)
	}
	return cmp.Or(d.MaxBytes, history.DefaultBytes)
}

// withFormerDefault returns d as releases before 0.9.0 have stored it: without a size, it had DefaultBytes.
func (d Definition) withFormerDefault() *Definition {
	d.MaxBytes = cmp.Or(d.MaxBytes, history.DefaultBytes)
	return &d
}

func (d *Definition) row() *shoalpb.HistoryDefinition {
	return &shoalpb.HistoryDefinition{
		Name: d.Name, Filters: slices.Compact(slices.Sorted(slices.Values(d.Topics))), MaxAgeMs: 1000 * d.MaxAgeSeconds, MaxBytes: d.maxBytes(),
		Keys: d.Keys.row(),
	}
}

// definitionOf returns the zero value for nil.
func definitionOf(d *shoalpb.HistoryDefinition) Definition {
	return Definition{d.GetName(), d.GetFilters(), d.GetMaxAgeMs() / 1000, d.GetMaxBytes(), keysOf(d.GetKeys())}
}

// Status describes a history.
type Status struct {
	Definition
	// Declared: the configuration of the node that answers has it.
	Declared bool   `json:"declared,omitempty"`
	Shard    string `json:"shard"`
	// Node is the leader of the shard.
	Node     string `json:"node"`
	Messages uint64 `json:"messages"`
	// Bytes is what counts for max_bytes.
	Bytes uint64 `json:"bytes"`
	// DiskBytes is the size of its files on node, which lack the newest messages.
	DiskBytes uint64    `json:"disk_bytes"`
	Oldest    time.Time `json:"oldest,omitzero"`
	Newest    time.Time `json:"newest,omitzero"`
	// This and the next two fields count the messages that have left it, by the reason.
	RemovedForAge  uint64 `json:"removed_for_age"`
	RemovedForSize uint64 `json:"removed_for_size"`
	// RemovedForDisk: messages that went early, because the disks had no room.
	RemovedForDisk uint64 `json:"removed_for_disk"`
	// DiskFullAt is when that happened last.
	DiskFullAt time.Time `json:"disk_full_at,omitzero"`
	// Missing: messages that no replica can read.
	Missing uint64 `json:"missing,omitempty"`
	// ReachSeconds is the age of its oldest message.
	ReachSeconds uint64 `json:"reach_seconds,omitempty"`
	// ExpectedReachSeconds is how far back it will reach if the inflow stays as it is. Absent if that is not known, or if
	// no limit is in sight.
	ExpectedReachSeconds uint64 `json:"expected_reach_seconds,omitempty"`
	// LimitedBy is the limit that decides expected_reach_seconds. memory: that of the nodes bounds the number of files.
	LimitedBy string `json:"limited_by,omitempty" jsonschema:"enum=max_age,enum=max_bytes,enum=disk,enum=memory"`
	// BytesPerHour is the inflow of the last hour, before compression.
	BytesPerHour uint64 `json:"bytes_per_hour,omitempty"`
	// TopClient has lately published a quarter of the inflow or more.
	TopClient *Source `json:"top_client,omitempty"`
	// TopTopic has lately had a quarter of the inflow or more.
	TopTopic *Source `json:"top_topic,omitempty"`
}

func (s *Service) statusOf(i *shoalpb.HistoryInfo) Status {
	state, d := i.State, i.State.Definition
	x := Status{
		Definition: definitionOf(d), Declared: s.declared.has(d.Name), Shard: shoalpb.GroupName(i.Group), Node: i.Leader,
		Messages: i.Messages, Bytes: i.Bytes, DiskBytes: i.FileBytes, Missing: i.Missing,
		RemovedForAge: state.RemovedForAge, RemovedForSize: state.RemovedForSize, RemovedForDisk: state.RemovedForDisk, DiskFullAt: timeOf(state.DiskFullUs),
	}
	if i.Messages > 0 {
		x.Oldest, x.Newest = timeOf(i.FirstWallUs), timeOf(state.LastWallUs)
		x.ReachSeconds = (i.NowUs - min(i.FirstWallUs, i.NowUs)) / 1e6
	}
	x.addOutlook(i.Outlook)
	return x
}

// timeOf returns the zero time for 0.
func timeOf(us uint64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(us)).UTC()
}

// List returns all histories of the cluster in one page, by name.
func (s *Service) List(ctx context.Context) (report.Page[Status], error) {
	all, err := s.node.Inventory.Histories(ctx)
	page := report.Page[Status]{Items: []Status{}, Missing: all.Missing}
	for _, i := range all.Items {
		page.Items = append(page.Items, s.statusOf(i))
	}
	slices.SortFunc(page.Items, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return page, err
}

// Condition is a Status with what only the list of problems needs.
type Condition struct {
	Status
	// LastDeclared is the declaration that the history got last from any node. It is zero for none.
	LastDeclared Definition
	// SizeFullAt is when max-bytes last removed messages, if this node has seen that. NewestRemoved is the time of the
	// newest message that has left it.
	SizeFullAt, NewestRemoved time.Time
}

// Led returns the histories of the shards that this node leads. It asks no other node.
func (s *Service) Led() (list []Condition) {
	for _, i := range s.node.Leads.LedHistories() {
		c := Condition{Status: s.statusOf(i), LastDeclared: definitionOf(i.State.Declared)}
		c.SizeFullAt, c.NewestRemoved = timeOf(i.Outlook.GetSizeFullUs()), timeOf(i.State.RemovedWallUs)
		list = append(list, c)
	}
	return list
}

// Status returns one history.
func (s *Service) Status(ctx context.Context, name string) (Status, error) {
	i, err := s.node.FindHistory(ctx, name)
	if err != nil || i == nil {
		return Status{}, cmp.Or(err, notFound(name))
	}
	return s.statusOf(i), nil
}

// Add returns when the history gets the messages of all nodes.
func (s *Service) Add(ctx context.Context, d Definition) (Status, error) {
	return s.define(ctx, shoalpb.HistoryCommand_ACTION_ADD, d)
}

// Change has the parts of a history's definition that are to change.
type Change struct {
	Name string `json:"name"`
	// Topics: these replace all its Topic Filters.
	Topics []string `json:"topics,omitempty"`
	// 0 for no limit.
	MaxAgeSeconds *uint64 `json:"max_age_seconds,omitempty"`
	// 2^50 (1125899906842624) for no limit.
	MaxBytes *uint64 `json:"max_bytes,omitempty"`
	// For is a Topic Filter. With it, device, time, time_format and time_zone change only for those topics.
	For string `json:"for,omitempty"`
	// Device replaces all its paths. An empty list takes the key out.
	Device *[]string `json:"device,omitempty"`
	// Time replaces all its paths. An empty list takes the key out, with time_format and time_zone.
	Time       *[]string `json:"time,omitempty"`
	TimeFormat *string   `json:"time_format,omitempty"`
	TimeZone   *string   `json:"time_zone,omitempty"`
	// Force: allow limits that delete messages at once.
	Force bool `json:"force,omitempty"`
}

// Change changes the topics, limits or keys of a history.
func (s *Service) Change(ctx context.Context, c Change) (Status, error) {
	was, err := s.Status(ctx, c.Name)
	if err != nil {
		return was, err
	}
	d := Definition{c.Name, was.Topics, *cmp.Or(c.MaxAgeSeconds, &was.MaxAgeSeconds), *cmp.Or(c.MaxBytes, &was.MaxBytes), was.changedBy(&c)}
	if c.Topics != nil {
		d.Topics = c.Topics
	}
	if err := d.check(); err != nil {
		return was, err
	}
	isShorter := d.MaxAgeSeconds != 0 && (was.MaxAgeSeconds == 0 || d.MaxAgeSeconds < was.MaxAgeSeconds)
	if !c.Force && was.Messages > 0 && (d.row().MaxBytes < min(was.Bytes, was.MaxBytes) || isShorter && time.Since(was.Oldest).Seconds() > float64(d.MaxAgeSeconds)) {
		return was, Conflict{fmt.Errorf("these limits delete the oldest messages of history %s, which has %d bytes since %s: confirm that with --force%s",
			c.Name, was.Bytes, was.Oldest.Format(time.RFC3339), s.loserText(ctx, c.Name, d.row()))}
	}
	return s.define(ctx, shoalpb.HistoryCommand_ACTION_CHANGE, d)
}

func (s *Service) define(ctx context.Context, action shoalpb.HistoryCommand_Action, d Definition) (Status, error) {
	if err := d.check(); err != nil {
		return Status{}, err
	}
	if err := s.commit(ctx, action, d.row()); err != nil {
		return Status{}, err
	}
	return s.Status(ctx, d.Name)
}

// Removal is a request to remove a history.
type Removal struct {
	Name string `json:"name"`
	// Force: remove it although it has messages.
	Force bool `json:"force,omitempty"`
}

// Remove deletes a history with its messages, and returns what it had.
func (s *Service) Remove(ctx context.Context, r Removal) (Status, error) {
	was, err := s.Status(ctx, r.Name)
	switch {
	case err != nil:
		return was, err
	case was.Declared:
		return was, Conflict{fmt.Errorf("history %s is in the configuration, and would come back: first take it out there on all nodes, and send them SIGHUP", r.Name)}
	case was.Messages > 0 && !r.Force:
		return was, Conflict{fmt.Errorf("history %s has %d messages: delete them with --force%s", r.Name, was.Messages, s.loserText(ctx, r.Name, nil))}
	}
	return was, s.commit(ctx, shoalpb.HistoryCommand_ACTION_REMOVE, &shoalpb.HistoryDefinition{Name: r.Name})
}

func (s *Service) commit(ctx context.Context, action shoalpb.HistoryCommand_Action, d *shoalpb.HistoryDefinition) error {
	switch err := s.node.ChangeHistory(ctx, &shoalpb.HistoryCommand{Action: action, Definition: d}); {
	case errors.Is(err, link.ErrNoHistory):
		return notFound(d.Name)
	case errors.Is(err, link.ErrHistoryExists):
		return Conflict{fmt.Errorf(`history %s exists: "shoal history change" sets its topics and limits`, d.Name)}
	case errors.Is(err, session.ErrQuota):
		return Conflict{fmt.Errorf("the shard for the name %s has as many histories as it can: choose another name, or remove one", d.Name)}
	default:
		return err
	}
}
