package scenario_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// series is a topic and a field.
type series [2]string

// tally is a plain fold over a series. Its numbers rise, so the last one is also the highest.
type tally struct{ count, last float64 }

// changingPlant sends only changed fields: as JSON, as lists of tags, and as Sparkplug B whose aliases change.
type changingPlant struct {
	rand    *rand.Rand
	publish func(topic, payload string)
	number  float64
	fold    map[series]tally
	aliases []int // of changingFields
}

var changingFields = []string{"temp", "rpm", "bar"}

const changingDevice = "t/" + sparkplugtest.DeviceData

func (p *changingPlant) next(topic, field string) float64 {
	p.number++
	p.fold[series{topic, field}] = tally{p.fold[series{topic, field}].count + 1, p.number}
	return p.number
}

func (p *changingPlant) send() {
	topic, changed := fmt.Sprint("t/", p.rand.IntN(1+p.rand.IntN(8))), p.rand.Perm(len(changingFields))[:1+p.rand.IntN(2)]
	var parts []string
	var metrics []sparkplugtest.Metric
	switch kind := p.rand.IntN(30); {
	case kind == 0 || p.aliases == nil:
		p.aliases = p.rand.Perm(len(changingFields))
		for i, f := range changingFields {
			metrics = append(metrics, sparkplugtest.Metric{Name: f, Alias: uint64(1 + p.aliases[i]), Type: sparkplugtest.Int32, Value: int32(p.next(changingDevice, f))})
		}
		p.publish("t/"+sparkplugtest.DeviceBirth, sparkplugtest.Metrics(metrics...))
	case kind < 8:
		for _, i := range changed {
			metrics = append(metrics, sparkplugtest.Metric{Alias: uint64(1 + p.aliases[i]), Value: int32(p.next(changingDevice, changingFields[i]))})
		}
		p.publish(changingDevice, sparkplugtest.Metrics(metrics...))
	case kind < 18:
		for _, i := range changed {
			parts = append(parts, fmt.Sprintf(`{"id":%q,"v":%v}`, changingFields[i], p.next(topic, "values["+changingFields[i]+"].v")))
		}
		p.publish(topic, `{"values":[`+strings.Join(parts, ",")+`]}`)
	default:
		for _, i := range changed {
			parts = append(parts, fmt.Sprintf(`%q:%v`, changingFields[i], p.next(topic, changingFields[i])))
		}
		p.publish(topic, "{"+strings.Join(parts, ",")+strings.Repeat(" ", 300)+"}") // so that files fill
	}
}

func statsOf(api *described, query url.Values) (all []histories.Interval) {
	for more := true; more; {
		var page histories.Stats
		api.ask(200, "GET", "/api/v1/history/stats?name=h&interval=87600h&"+query.Encode(), "", &page)
		all, more = append(all, page.Items...), page.Next != ""
		query.Set("cursor", page.Next)
	}
	return all
}

// TestReadingsEqualFold: with elections and queries between the messages, no answer has another number than a plain fold.
// A complete one has them all, and so have the statistics.
func TestReadingsEqualFold(t *testing.T) {
	skipIfShort(t)
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) { checkFold(t, rand.New(rand.NewPCG(seed, 82))) })
		})
	}
}

func checkFold(t *testing.T, r *rand.Rand) {
	c, p := startHistory(t, 3, "--shards=1")
	plant := &changingPlant{rand: r, number: -700, fold: map[series]tally{}}
	isComplete := func(api *described) bool {
		var l readings.List
		api.ask(200, "GET", "/api/v1/readings", "", &l)
		numbers := 0
		for _, row := range l.Items {
			for _, v := range row.Values {
				if want := plant.fold[series{row.Topic, v.Field}]; v.Number != nil && *v.Number != want.last {
					t.Fatalf("%s of %s is %v, want %v", v.Field, row.Topic, *v.Number, want.last)
				} else if v.Number != nil {
					numbers++
				}
			}
		}
		if l.IsComplete() && numbers != len(plant.fold) {
			t.Fatalf("a complete answer has %d of %d numbers: %+v", numbers, len(plant.fold), l)
		}
		return l.IsComplete()
	}
	for round := range 5 {
		api, sensor := describe(t, p), connectReader(p, packet.V5)
		plant.publish = func(topic, payload string) { sensor.Publish(topic, payload, 1) }
		for range 8 {
			for range r.IntN(50) {
				plant.send()
			}
			eventually(t, "a complete answer", func() bool { return isComplete(api) })
		}
		plant.send() // the next leader may have an index that lacks this
		sensor.Disconnect()
		time.Sleep(time.Duration(round%2) * untilCheckpoint)

		name := historyStatus(p).Node
		at := slices.IndexFunc(c.Processes(), func(n *node) bool { return n.Node().Status().Node == name })
		leader := c.Process(at)
		leader.Machine.Kill()
		p = c.Process((at + 1 + r.IntN(2)) % 3)
		api = describe(t, p)
		eventually(t, "a complete answer after the election", func() bool { return isComplete(api) })
		restart(t, leader)
		c.AwaitReady()
	}
	api, got := describe(t, p), map[series]tally{}
	for _, f := range changingFields {
		for _, field := range []string{f, "values[" + f + "].v"} {
			for _, x := range statsOf(api, url.Values{"field": {field}}) {
				got[series{x.Topic, field}] = tally{got[series{x.Topic, field}].count + float64(x.Count), x.Max}
			}
		}
	}
	if !maps.Equal(got, plant.fold) || historyStatus(p).DiskBytes == 0 {
		t.Errorf("with %d bytes in files, the statistics have\n%v, want\n%v", historyStatus(p).DiskBytes, got, plant.fold)
	}
}

// TestStatsHaveOneMeaning: statistics find a birth from before their range, believe none after a death, and mark a
// position whose item changes.
func TestStatsHaveOneMeaning(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		sensor, api := connectReader(p, packet.V5), describe(t, p)
		data := func(n float64) {
			sensor.Publish(changingDevice, sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 1, Value: n}), 1)
		}
		expectTemp := func(since string, count uint64, low, high float64) {
			t.Helper()
			all := statsOf(api, url.Values{"field": {"temp"}, "filter": {changingDevice}, "since": {since}})
			if len(all) != 1 || all[0].Topic != changingDevice || all[0].Count != count || all[0].Min != low || all[0].Max != high {
				t.Errorf("since %q: %+v", since, all)
			}
		}
		data(1)
		sensor.Publish("t/"+sparkplugtest.DeviceBirth, sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Alias: 1, Type: sparkplugtest.Double, Value: 60.0}), 1)
		time.Sleep(20 * time.Second)
		data(95)
		expectTemp("10s", 1, 95, 95)
		sensor.Publish("t/spBv1.0/g/NDEATH/n", sparkplugtest.Metrics(), 1)
		data(1510)
		expectTemp("", 2, 60, 95)

		for _, payload := range []string{`{"h":nan,"temp":95}`, `{"h":NaN,"temp":95}`, "{\"temp\":95}\x00", "{\"u\":\"\xb0\",\"temp\":95}"} {
			sensor.Publish("t/oven", payload, 1)
		}
		expectOutput(t, p, ",4,95,95,95\r\n", "history", "stats", "h", "--topic=t/oven", "--field=temp", "--interval=87600h", "--output=csv")

		sensor.Publish("t/gateway", `{"values":[{"id":"temp","v":71},{"id":"rpm","v":1510}]}`, 1)
		sensor.Publish("t/gateway", `{"values":[{"id":"rpm","v":1510},{"id":"temp","v":71}]}`, 1)
		expectOutput(t, p, ",2,71,71,71\r\n", "history", "stats", "h", "--field=values[temp].v", "--interval=87600h", "--output=csv")
		if all := statsOf(api, url.Values{"field": {"values.0.v"}}); len(all) != 1 || !all[0].Mixed || all[0].Item != "values[temp].v" {
			t.Errorf("by position: %+v", all)
		}
	})
}

// TestReadingsOfFloodedHistory: on a small node, a counter in one device's topics keeps no new press off the page.
func TestReadingsOfFloodedHistory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--memory-limit=256MiB")
		expectOutput(t, p, "history h keeps", "history", "add", "h", "--topic=t/#")
		bad, api := connectReader(p, packet.V5), describe(t, p)
		wide := `{"a":0` + func() (s string) {
			for i := range 400 {
				s += fmt.Sprintf(`,"%d":1`, i)
			}
			return s
		}() + "}"
		for i := range 1000 {
			bad.Publish(fmt.Sprint("t/bad/data/", i), wide, 1)
		}
		var l readings.List
		if api.ask(200, "GET", "/api/v1/readings?limit=1", "", &l); !l.Full {
			t.Fatalf("all %d topics fit", l.Topics)
		}
		connectReader(p, packet.V5).Publish("t/press/data", `{"temp":95}`, 1)
		l = readings.List{}
		if api.ask(200, "GET", "/api/v1/readings?filter=t/%2B/data&limits="+url.QueryEscape(`{"temp":{"max":80}}`), "", &l); l.Outside != 1 || !l.IsComplete() {
			t.Errorf("%+v", l)
		}
	})
}
