package payload

import (
	"fmt"
	"strings"
	"testing"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func parseKeys(device, at []string, format, zone string) (*Keys, error) {
	return ParseKeys(&shoalpb.HistoryKeys{Device: device, Time: at, TimeFormat: format, TimeZone: zone})
}

func TestKeysFindDeviceAndTime(t *testing.T) {
	arrival := time.Date(2026, 12, 24, 6, 0, 0, 0, time.UTC)
	keys, err := parseKeys([]string{"deviceId", "info.eui", "ovens.id"}, []string{"values.at", "at", "rx.0.time"}, "%d.%m.%Y %H:%M", "Europe/Berlin")
	must(t, err)
	for payload, want := range map[string]string{
		`{"temp":95,"info":{"eui":"b"},"deviceId":"a"}`:                     "a temp=95",
		`{"temp":95,"deviceId":null,"info":{"eui":7}}`:                      "7 temp=95",
		`{"temp":95,"deviceId":"","at":"24.12.2026 06:00"}`:                 "temp=95 -1h0m0s",
		`{"temp":95,"at":"2026-12-24T05:59:00Z"}`:                           "temp=95 -1m0s",
		`{"temp":95,"rx":[{"time":1798091940000}]}`:                         "temp=95 -1m0s",
		`{"temp":95,"at":12}`:                                               "temp=95 0s",
		`{"temp":95,"at":"24.12.2036 06:00"}`:                               "temp=95 0s",
		`{"temp":95,"at":"noon","rx":[{"time":1798091940}]}`:                "temp=95",
		`[{"deviceId":"a","temp":95},{"deviceId":"b","temp":60}]`:           "a temp=95, b temp=60",
		`{"ovens":[{"id":"a","name":"A","temp":95},{"id":"b","temp":60}]}`:  "a ovens.temp=95, b ovens.temp=60",
		`{"ovens":[{"id":"a","name":"temp","v":95}]}`:                       "a ovens[temp].v=95",
		`{"deviceId":"a","l":[{"at":1798091940,"temp":95}]}`:                "a l.0.temp=95 -1m0s, a l.temp=95 -1m0s",
		`{"at":1798091940,"values":[{"id":"temp","v":95,"at":1798091880}]}`: "values[temp].v=95 -2m0s",
	} {
		readings, _ := (&Reader{Keys: keys, ArrivalUs: uint64(arrival.UnixMicro())}).Read("t", []byte(payload))
		var got []string
		for _, r := range readings {
			if n, _ := r.Value(); n == 95 || n == 60 {
				text := strings.TrimSpace(fmt.Sprintf("%s %s=%v", r.Device(), r.Name, n))
				if r.TimeUs() != 0 {
					text += fmt.Sprint(" ", time.UnixMicro(int64(r.TimeUs())).Sub(arrival))
				}
				got = append(got, text)
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: %q, want %s", payload, got, want)
		}
	}
}

// TestGlanceSeesTheTime: a message that is skipped by its shape has no newer time than the glance says.
func TestGlanceSeesTheTime(t *testing.T) {
	for _, payload := range []string{`{"ts":1799000000,"a":1}`, `{"a":1,"ts": 1799000000000}`, `{"m":{"time":"2027-01-03T18:13:20Z"}}`} {
		var r Reader
		if r.Shape([]byte(payload)); r.Glance.SentUs(18e14) != 1799e12 {
			t.Errorf("%s: %d", payload, r.Glance.SentUs(18e14))
		}
	}
}

func TestWrongKeysAreNamed(t *testing.T) {
	for want, k := range map[string][4]string{
		`device: "a..b"`: {"a..b"}, `time: "l[a].t"`: {"", "l[a].t"}, `device: "a,b"`: {"a,b"}, "time: is missing": {"a", "", "unix"},
		"time-format:": {"", "ts", "%Q"}, "time-zone:": {"", "ts", "", "Mars"},
	} {
		if _, err := parseKeys(strings.Fields(k[0]), strings.Fields(k[1]), k[2], k[3]); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v", k, err)
		}
	}
}

func TestFindInBatchesAndUnits(t *testing.T) {
	const batch, units = `[{"ts":2,"temp":95},{"ts":1,"temp":94}]`, `[{"bn":"o","u":"Cel","v":95},{"u":"%RH","v":40}]`
	for _, c := range [][3]string{{batch, "temp", "temp=94 temp=95"}, {batch, "0.temp", "0.temp=95"}, {units, "[o/Cel].v", "[o/Cel].v=95"}} {
		if got := find(t, "t", c[0], c[1], nil); got != c[2] {
			t.Errorf("%s in %s: %s", c[1], c[0], got)
		}
	}
}

// devicesIn returns the device of each reading with the number 95.
func devicesIn(keys *Keys, topic, payload string) string {
	readings, _ := (&Reader{Keys: keys, ArrivalUs: 18e14}).Read(topic, []byte(payload))
	var got []string
	for _, r := range readings {
		if n, _ := r.Value(); n == 95 {
			got = append(got, fmt.Sprintf("%s %s%s", r.Device(), r.Name, strings.Repeat(" timed", int(min(r.TimeUs(), 1)))))
		}
	}
	return strings.Join(got, ", ")
}

func TestDeviceOfSeveralMembers(t *testing.T) {
	keys, err := parseKeys([]string{"deviceId+ch+probes.ch", `a\+b`, "V+", "serial"}, nil, "", "")
	must(t, err)
	for payload, want := range map[string]string{
		`{"deviceId":"o","ch":1,"temp":95}`: "o/1 temp",
		`{"deviceId":"o","temp":95}`:        "o temp",
		`{"ch":"o","temp":95}`:              "/o temp",
		`{"deviceId":"o/1","temp":95}`:      `o\/1 temp`,
		`{"serial":"s","temp":95}`:          "s temp",
		`{"a":1,"b":2,"V+":"v","temp":95}`:  "v temp",
		`{"a+b":"x","temp":95}`:             "x temp",

		`{"deviceId+ch+probes":{"ch":"whole"},"ch":1,"temp":95}`:                      "whole temp",
		`[{"deviceId":"o","ch":1,"temp":95},{"deviceId":"o","ch":2,"temp":95}]`:       "o/1 temp, o/2 temp",
		`{"deviceId":"o","probes":[{"ch":1,"temp":95},{"ch":2,"temp":95}],"temp":95}`: "o//1 probes.temp, o//2 probes.temp, o temp",
	} {
		if got := devicesIn(keys, "t", payload); got != want {
			t.Errorf("%s: %s, want %s", payload, got, want)
		}
	}
}

func TestKeysForTopics(t *testing.T) {
	keys, err := ParseKeys(&shoalpb.HistoryKeys{Device: []string{"serial"}, ForTopics: []*shoalpb.TopicKeys{
		{Filter: "p/gateway", Device: []string{"id"}}, {Filter: "p/+", Time: []string{"ts"}},
	}})
	must(t, err)
	for topic, want := range map[string]string{"p/gateway": "7 temp timed", "p/press": "s temp timed", "q": "s temp"} {
		if got := devicesIn(keys, topic, `{"id":7,"serial":"s","ts":1799999999,"temp":95}`); got != want {
			t.Errorf("%s: %s, want %s", topic, got, want)
		}
	}
	own := &shoalpb.TopicKeys{Filter: "a", Device: []string{"d"}}
	for want, all := range map[string][]*shoalpb.TopicKeys{
		"twice": {own, own}, "a device or a time": {{Filter: "a"}}, `"a/#/b"`: {{Filter: "a/#/b", Device: own.Device}}, `filter ""`: {{Device: own.Device}},
		"at most 64": make([]*shoalpb.TopicKeys, 65), "time: is missing": {{Filter: "a", Device: own.Device, TimeZone: "UTC"}},
	} {
		if _, err := ParseKeys(&shoalpb.HistoryKeys{ForTopics: all}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestMembers(t *testing.T) {
	var got []string
	for path, text := range Members([]byte(`{"a.b":1,"l":[{"id":"x","m":{"V+":true}},null],"n":null} [{"z":2}]`)) {
		got = append(got, path+"="+text)
	}
	if want := `a\.b=1 l.id=x l.m.V\+=true z=2`; strings.Join(got, " ") != want {
		t.Errorf("%q, want %s", got, want)
	}
}

// FuzzSamples: each reading is a sample of its own field, ReadAll has all that Read has, and no path of Members is
// taken for several.
func FuzzSamples(f *testing.F) {
	for payload := range forgiven {
		f.Add([]byte(payload), "l.0.v")
	}
	f.Fuzz(func(t *testing.T, payload []byte, field string) {
		all := new(Reader).ReadAll("t", payload)
		for range Samples(all, field) {
		}
		readings, _ := new(Reader).Read("t", payload)
		for _, r := range readings[:min(len(readings), 20)] {
			isFound := r.Kind != Plain
			for x, isField := range Samples(all, r.Name) {
				isFound = isFound || isField && x.value == r.value
			}
			if !isFound {
				t.Fatalf("%s is no sample", describe([]Reading{r}))
			}
		}
		for path := range Members(payload) {
			if parts := Parts(path); len(parts) != 1 || parts[0] != path {
				t.Fatalf("the member %q has the parts %q", path, parts)
			}
		}
	})
}
