package directory

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the format of the state file: its buckets, and how each part of the state
// writes and reads its rows.

// The buckets of a state file.
const (
	bucketCluster   = "cluster"   // one row: DirectoryRow
	bucketNodes     = "nodes"     // node: NodeRow
	bucketPlacement = "placement" // group, 4 bytes big endian: PlacementRow
	bucketRoutes    = "routes"    // Topic Filter (routeKey): RouteRow
	bucketStreams   = "streams"   // one row: StreamsRow
	bucketBans      = "bans"      // one row: BansRow; none before the first ban
	// These are empty before the first user or rule.
	bucketUsers     = "users"      // name: UserRow
	bucketRules     = "rules"      // rulesKeyPrefix and the group: RulesRow
	bucketUserState = "user-state" // one row: UsersRow
	// This is empty before format 15.
	bucketConnectors = "connectors" // rulesKeyPrefix and the name: ConnectorRow
	// These are empty before format 19.
	bucketLimits  = "limits"  // limitsKey: LimitsRow
	bucketTenants = "tenants" // name: TenantRow
)

// rowFormat is the version of all rows.
const rowFormat = 1

// onlyKey is the key of buckets with one row.
var onlyKey = []byte("state")

type row struct {
	bucket     string
	key, value []byte // a nil value deletes the row
}

type vtMessage interface {
	MarshalVT() ([]byte, error)
}

// encode cannot fail: there are no required fields and no invalid strings.
func encode(v vtMessage) []byte {
	data, err := v.MarshalVT()
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", v, err))
	}
	return data
}

type vtRow interface {
	proto.Message
	UnmarshalVT([]byte) error
	GetFormat() uint32
}

func decode(v []byte, r vtRow) error {
	if err := r.UnmarshalVT(v); err != nil {
		return err
	}
	if r.GetFormat() != rowFormat {
		return fmt.Errorf("unknown row format %d", r.GetFormat())
	}
	return stream.CheckKnown(r)
}

// nodeRows returns the rows of all nodes, also of those that were removed.
func (m *machine) nodeRows() (rows []row) {
	for _, name := range slices.Sorted(maps.Keys(m.nodes)) {
		n := m.nodes[name]
		rows = append(rows, row{bucketNodes, []byte(name), encode(&shoalpb.NodeRow{
			Format: rowFormat, Info: n.Info, Up: n.Up, Fence: n.Fence,
			Drained: n.Drained, Leaving: n.Leaving, Refused: n.refused, Removed: n.removed, Readmitted: n.readmitted, Retired: n.retired,
			RoutesBoot: m.routes.kept[name].boot, RoutesFence: m.routes.kept[name].fence,
		})})
	}
	return rows
}

func (m *machine) loadNode(k, v []byte) error {
	var r shoalpb.NodeRow
	if err := decode(v, &r); err != nil {
		return err
	}
	if r.Info == nil {
		return errors.New("the row has no node information")
	}
	m.nodes[string(k)] = &Node{
		Info: r.Info, Up: r.Up, Fence: r.Fence,
		Drained: r.Drained, Leaving: r.Leaving, refused: r.Refused, removed: r.Removed, readmitted: r.Readmitted, retired: r.Retired,
	}
	if r.RoutesFence != 0 {
		m.routes.kept[string(k)] = keptRoutes{boot: r.RoutesBoot, present: r.Info.Boot, fence: r.RoutesFence, isAway: !r.Up}
	}
	return nil
}

func (m *machine) placementRows() (rows []row) {
	for i, placed := range m.placement {
		key := binary.BigEndian.AppendUint32(nil, uint32(i+1))
		rows = append(rows, row{bucketPlacement, key, encode(&shoalpb.PlacementRow{
			Format: rowFormat, Replicas: placed.Replicas, Version: placed.Version,
			Joining: placed.Joining, Leaving: placed.Leaving, Founders: placed.Founders, Before: placed.Before,
		})})
	}
	return rows
}

func (m *machine) loadPlacement(k, v []byte) error {
	var r shoalpb.PlacementRow
	if err := decode(v, &r); err != nil {
		return err
	}
	if len(k) != 4 {
		return fmt.Errorf("the key has %d bytes, want 4", len(k))
	}
	group := binary.BigEndian.Uint32(k)
	if group == 0 || group > m.Shards() {
		return fmt.Errorf("shard %d does not exist", group)
	}
	m.placement[group-1] = Placement{r.Replicas, r.Version, r.Joining, r.Leaving, r.Founders, r.Before}
	return nil
}

// row returns the row of a filter with those targets that have a bit in alive. If there are
// none, the row has no value.
func (r *routes) row(filter string, alive []uint64) row {
	if sh := r.shared.share(filter); sh != nil {
		return routeRow(filter, sh.rows(alive))
	}
	if f := r.find(filter); f != nil {
		return routeRow(filter, r.sources.rows(&f.targetSet, alive))
	}
	return routeRow(filter, nil)
}

// eachRow calls add for the row of each filter with living targets, in an order that
// depends only on the filters.
func (r *routes) eachRow(add func(row)) {
	addLiving := func(filter string, targets []*shoalpb.RouteTarget) {
		if targets != nil {
			add(routeRow(filter, targets))
		}
	}
	var plain []*filter
	r.filters.each(func(f *filter) {
		if r.shareAt(f) == nil {
			plain = append(plain, f)
		}
	})
	slices.SortFunc(plain, func(a, b *filter) int { return strings.Compare(a.name, b.name) })
	for _, f := range plain {
		addLiving(f.name, r.sources.rows(&f.targetSet, r.sources.alive))
	}
	r.shared.each(func(sh *share) { addLiving(sh.name, sh.rows(r.sources.alive)) })
}

// load loads the routes of a filter. It leaves out routes of processes that were fenced
// after the row was written; the next checkpoint writes the row without them.
func (r *routes) load(k, v []byte, known routeRows, isFenced func(Source) bool) error {
	stored, err := known.decode(v)
	if err != nil {
		return err
	}
	filter, stale := string(k), false
	if stored.Filter != "" {
		filter = stored.Filter
	}
	for _, t := range stored.Targets {
		if t.Qos > 2 {
			return fmt.Errorf("invalid QoS %d", t.Qos)
		}
		source := Source{Group: t.Group, Node: t.Node, Boot: t.Boot}
		if isFenced(source) {
			stale = true
			continue
		}
		r.restore(source, filter, t)
	}
	if stale {
		r.dirty.add(filter)
	}
	return nil
}

// routeRows caches decoded rows by their encoded values. Most filters have one target, so their rows
// have few different values.
type routeRows map[string]*shoalpb.RouteRow

func (known routeRows) decode(v []byte) (*shoalpb.RouteRow, error) {
	if r := known[string(v)]; r != nil {
		return r, nil
	}
	r := &shoalpb.RouteRow{}
	err := decode(v, r)
	if err == nil && len(r.Targets) == 1 && r.Filter == "" && len(known) < MaxShards {
		known[string(v)] = r
	}
	return r, err
}

// restore adds a route that the state file has.
func (r *routes) restore(source Source, filter string, t *shoalpb.RouteTarget) {
	if _, shared := innerFilter(filter); !shared {
		r.put(r.sources.target(source), r.findOrAdd(filter), uint8(t.Qos))
		return
	}
	sh := r.shared.share(filter)
	if sh == nil {
		sh = r.addShare(filter)
	}
	r.putShare(r.sources.target(source), sh, memberCount{uint8(t.Qos), t.Members, t.Attached, t.Behind, topic.Seats(t.Seats), t.AtMostOnce})
}

// routeRow returns the row of a filter. It has no value if there are no targets.
func routeRow(filter string, targets []*shoalpb.RouteTarget) row {
	r := row{bucket: bucketRoutes, key: routeKey(filter)}
	if targets == nil {
		return r
	}
	out := &shoalpb.RouteRow{Format: rowFormat, Targets: targets}
	if len(filter) > maxKeyBytes {
		out.Filter = filter
	}
	r.value = encode(out)
	return r
}

// routeKey returns the key of a filter's row: the filter itself, or, if it is long, a zero
// byte and its hash. No filter contains a zero byte ([MQTT-4.7.3-2]).
func routeKey(filter string) []byte {
	if len(filter) <= maxKeyBytes {
		return []byte(filter)
	}
	hash := sha256.Sum256([]byte(filter))
	return append([]byte{0}, hash[:]...)
}
