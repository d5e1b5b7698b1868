package readings

import (
	"fmt"
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const checkClock = "check the device's clock"

func timeKeys(paths ...string) *shoalpb.HistoryKeys { return &shoalpb.HistoryKeys{Time: paths} }

func TestListThatIsNoBatch(t *testing.T) {
	const batch, advice = `[{"ts":@9,"temp":59},{"ts":@8,"temp":60}]`, "--device PATH"
	const poll = `[{"deviceId":"o1","temp":95,"ts":@1},{"deviceId":"o2","temp":60,"ts":@1}]`
	for _, keys := range []*shoalpb.HistoryKeys{nil, byTime} {
		for _, other := range []string{
			`[{"ts":@2,"temp":94},{"ts":@1,"temp":95},{"ts":@1,"temp":96}]`, `[{"ts":@1,"temp":95},{"ts":@1,"rpm":900}]`, `[{"ts":@1,"temp":94},{"temp":95}]`,
			`[{"ts":"04.01.2027 10:00:00","temp":94},{"ts":"04.01.2027 10:00:01","temp":95}]`, `[{"ts":@1,"temp":95},null]`, poll,
		} {
			atEachLeader(t, keys, "temp", "t 60?", advice, batch, other)
			atEachLeader(t, keys, "d.temp", "t 60?", advice, `{"d":`+batch+`}`, `{"d":`+other+`}`)
			atEachLeader(t, keys, "temp", "t (in a list)?", advice, other)
			atEachLeader(t, keys, "temp", "t 95!", advice, `{"ts":@9,"temp":95}`, other)
			atEachLeader(t, keys, "temp", "t 60", "", batch, other, "1m", batch)
		}
		atEachLeader(t, keys, "temp", "t 60?", advice, poll, batch)
		atEachLeader(t, keys, "temp", "t 60?", advice, batch, strings.ReplaceAll(poll, "@1", "@3600"))
		atEachLeader(t, keys, "temp", "t 60", "", batch, `[{"rpm":1},{"rpm":2}]`)
	}
	atEachLeader(t, byTime, "temp", "t 61", "", `{"ts":@0,"temp":61}`, batch)
	atEachLeader(t, byDevice, "temp", "t#o1 95!, t#o2 60", "", poll)
}

func TestLongBatchIsNotCut(t *testing.T) {
	long := "[" + strings.Join(repeated(500, func(i int) string { return fmt.Sprintf(`{"ts":%d,"temp":60}`, i) }), ",") + "]"
	h := newHistory("h", "#")
	if h.add("t", long, 0); list(t, Query{}, h).Items[0].Cut {
		t.Error("it is cut")
	}
	atEachLeader(t, nil, "100.temp", "t (left out)?", "", long)
}

func TestTimesOfSenML(t *testing.T) {
	const field, hot = "[o:temp].v", `[{"bn":"o:","bt":@0,"n":"temp","v":95}]`
	for _, old := range []string{
		`[{"bn":"o:","bt":@3600,"n":"temp","v":60}]`, `[{"bn":"o:","bt":@3600,"n":"rpm","v":1},{"n":"temp","v":60}]`,
		`[{"bn":"o:","bt":1799020805,"n":"temp","t":-3600,"v":60}]`, `[{"bn":"o:","n":"temp","t":-3600,"v":60}]`,
	} {
		atEachLeader(t, nil, field, "t 60?", "h --for t --time bt", hot, old)
		atEachLeader(t, timeKeys("bt"), field, "t 95!", "", hot, old)
		atEachLeader(t, timeKeys("t"), field, "t 95!", "", hot, old)
		atEachLeader(t, nil, field, "t 95!", "", old, hot)
	}
	atEachLeader(t, timeKeys("bt"), field, "t 60", "", hot, "1m", `[{"bn":"o:","bt":1799017200,"n":"temp","t":3630,"v":60}]`)
}

func TestKeyLeavesOtherDoubts(t *testing.T) {
	gateway := &shoalpb.HistoryKeys{Device: []string{"deviceId"}}
	const a, b = `{"deviceId":"gw1","sensor":"a","temp":95}`, `{"deviceId":"gw1","sensor":"b","temp":60}`
	atEachLeader(t, gateway, "temp", "t#gw1 60?", "h --for t --device deviceId+sensor", a, b, a, b)
	atEachLeader(t, gateway, "temp", "t#gw1 60?", "h --for t --device deviceId+sensor", "["+a+","+b+"]")
	both := &shoalpb.HistoryKeys{Device: []string{"sensor", "deviceId"}}
	atEachLeader(t, both, "temp", "t#a 95!, t#b 60", "", a, b, a, b)
	atEachLeader(t, both, "temp", "t#b 60?", "--device sensor+deviceId", b, strings.Replace(b, "gw1", "gw2", 1), b)
	atEachLeader(t, gateway, "temp", "t#1 60", "", `{"deviceId":1,"id":1,"temp":95}`, `{"deviceId":"1","id":2,"temp":60}`, `{"deviceId":1,"id":3,"temp":60}`)

	kepware := func(sent, taken, v int) string {
		return fmt.Sprintf(`{"timestamp":@%d,"values":[{"id":"temp","v":%d,"t":@%d}]}`, sent, v, taken)
	}
	const field = "values[temp].v"
	atEachLeader(t, timeKeys("timestamp"), field, "t 60?", "h --for t --time values.t --time timestamp", kepware(0, 0, 95), kepware(0, 3600, 60))
	atEachLeader(t, timeKeys("values.t", "timestamp"), field, "t 95!", "", kepware(0, 0, 95), kepware(0, 3600, 60))
	atEachLeader(t, timeKeys("timestamp"), field, "t 61", "", kepware(0, 0, 61), kepware(3600, 3600, 60))
	atEachLeader(t, timeKeys("values.t"), field, "t 60", "", kepware(0, 0, 95), kepware(3600, 0, 60))
	atEachLeader(t, byTime, "temp", "t 60", "", `{"ts":@0,"time":@0,"temp":95}`, `{"ts":@0,"time":@3600,"temp":60}`)
}

func TestClockThatRunsAhead(t *testing.T) {
	ahead := func(seconds, temp int) string { return fmt.Sprintf(`{"ts":@%d,"temp":%d}`, -seconds, temp) }
	for keys, advice := range map[*shoalpb.HistoryKeys]string{nil: "--time ts", byTime: checkClock} {
		atEachLeader(t, keys, "temp", "t 60?", advice, ahead(3, 95), ahead(1, 60))
		atEachLeader(t, keys, "temp", "t 60?", advice, append([]string{ahead(3600, 95)}, repeated(300, func(int) string { return ahead(1800, 60) })...)...)
		atEachLeader(t, keys, "temp", "t 60", "", ahead(3600, 95), ahead(3600, 60))
		atEachLeader(t, keys, "temp", "t 61", "", ahead(3600, 95), ahead(1800, 60), ahead(3600, 61))
		// It has been set right, or was wrong beyond belief.
		atEachLeader(t, keys, "temp", "t 60", "", ahead(3600, 95), ahead(1, 60))
		atEachLeader(t, keys, "temp", "t 60", "", ahead(400*86400, 95), ahead(30, 60))
	}
}

func TestOlderSampleWithoutNumber(t *testing.T) {
	const good = `{"ts":@0,"temp":60}`
	for _, members := range []string{`"temp":60,"quality":"BAD"`, `"temp":"ERR"`, `"temp":null`, `"quality":"BAD"`} {
		bad := `{"ts":@3600,` + members + `}`
		atEachLeader(t, byTime, "temp", "t 60?", checkClock, good, bad, `{"ts":@3500,"temp":61}`)
		atEachLeader(t, byTime, "temp", "t 95!", checkClock, `{"ts":@0,"temp":95}`, bad)
		atEachLeader(t, byTime, "temp", "t 60", "", good, bad, good)
	}
}

func TestTimeThatCannotBeRead(t *testing.T) {
	const advice = "shoal history change h --for t --time ts --time-zone ZONE --time-format FORMAT"
	const german, local = `{"ts":"04.01.2027 00:00:00","temp":60}`, `{"ts":"2027-01-04T00:00:00","temp":60}`
	for _, sample := range []string{german, local} {
		atEachLeader(t, byTime, "temp", "t 60?", advice, sample)
		atEachLeader(t, byTime, "temp", "t 60?", advice, "["+local+"]")
		atEachLeader(t, byTime, "temp", "t 95!", advice, strings.Replace(sample, "60", "95", 1))
		atEachLeader(t, byTime, "temp", "t 61", "", sample, `{"ts":@0,"temp":61}`)
		atEachLeader(t, &shoalpb.HistoryKeys{Time: []string{"ts"}, TimeFormat: "%d.%m.%Y %H:%M:%S", TimeZone: "UTC"}, "temp", "t 60", "", sample)
	}
}

func TestFurtherNamesOfDevices(t *testing.T) {
	for path, members := range map[string]string{
		"slave_id": `"slave_id":%d`, "node": `"node":"n%d"`, "channel": `"id":12,"channel":%d`,
		"tags.name": `"name":"modbus","tags":{"name":"o%d"}`, "tags.slave_id": `"name":"modbus","tags":{"slave_id":"%d"}`,
	} {
		of := func(n int) string { return fmt.Sprintf(`{"temp":60,`+members+`}`, n) }
		atEachLeader(t, nil, "temp", "t 60?", "--device "+path, append([]string{of(1), of(2)}, repeated(300, func(int) string { return of(1) })...)...)
		atEachLeader(t, nil, "temp", "t 60", "", of(1), of(1), of(2))
	}
}

// TestStateBesideDevice: such a member raises doubt only if it hides a number that is outside.
func TestStateBesideDevice(t *testing.T) {
	for _, member := range []string{"name", "channel"} {
		step := func(name string, temp int) string {
			return fmt.Sprintf(`{"deviceId":"o",%q:%q,"temp":%d}`, member, name, temp)
		}
		for keys, row := range map[*shoalpb.HistoryKeys]string{nil: "t", {Device: []string{"deviceId"}}: "t#o"} {
			advice := "--device " + strings.Repeat("deviceId+", len(keys.GetDevice())) + member
			atEachLeader(t, keys, "temp", row+" 60", "", step("heat", 61), step("hold", 62), step("cool", 63), step("heat", 60))
			atEachLeader(t, keys, "temp", row+" 60?", advice, step("a", 95), step("b", 60), step("c", 60), step("b", 60))
			atEachLeader(t, keys, "temp", row+" 60?", advice, repeated(20, func(i int) string { return step(fmt.Sprint("o", i), 60) })...)
		}
	}
}

func TestFurtherQualities(t *testing.T) {
	for members, want := range map[string]string{
		`"quality":"COMM_FAILURE"`: "t 60 (bad quality)?", `"valid":false`: "t 60 (bad quality)?",
		`"quality":"NO_ERROR"`: "t 60", `"quality":"default"`: "t 60", `"valid":true`: "t 60", `"gps":{"valid":false}`: "t 60",
	} {
		atEachLeader(t, nil, "temp", want, "", `{"temp":60,`+members+`}`)
	}
}
