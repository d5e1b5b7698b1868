//test:package serial

package payload

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// describe writes name=number, name='text', and name=?'text' for what is unreadable. It leaves positions out.
func describe(readings []Reading) string {
	var all []string
	for _, r := range readings {
		switch n, text := r.Value(); {
		case r.Kind.IsMarker() || r.IsEarlier:
		case r.Kind != Plain:
			all = append(all, fmt.Sprintf("%s=?'%s'", r.Name, text))
		case math.IsNaN(n):
			all = append(all, fmt.Sprintf("%s='%s'", r.Name, text))
		default:
			all = append(all, fmt.Sprintf("%s=%.15g", r.Name, n))
		}
	}
	return strings.Join(all, " ")
}

var forgiven = map[string]string{
	"\ufeff 21.5\r\n": "=21.5", "on": "='on'", `"7"`: "=7", "true": "=1", "NaN": "='NaN'", "null": "='null'", "": "=''", "95\x00": "=95", "95 \xb0C": "=95",
	"1e999": "=?'1e999'", "temp=95": "=?'temp=95'", "[warn] hot": "='[warn] hot'", "\xff": "=?'(binary)'", "\x08\x01": "=?'(binary)'", "9\x00": "=?'(binary)'",
	`{"t":"-4","m":{"rpm":9,"on":false},"x.y":[1,"b"],"n":null}`: `t=-4 m.rpm=9 m.on=0 x\.y.0=1 x\.y.1='b' n='null'`,

	// One bad field does not hide the others.
	`{"h":nan,"t":95}`: "h='nan' t=95", `{"h": NaN, "t": 95, "p": -Infinity,}`: "h='NaN' t=95 p='-Infinity'", `{"h":,"t":95}`: "h='' t=95",
	"{\"t\":95}\x00": "t=95", "{\"t\":95}\x00\xfe{": "t=95", "{\"u\":\"\xb0C\",\"t\":95,\"\xe4\":\"ä\"}": "u='°C' t=95 ä='ä'",
	`{"a":"9\x5","t":80,5}`: `a='9\x5' t=80.5`, `{"t":60}` + "\n" + `{"t":95}`: "t=60 t=95",

	// What is cut is no number.
	`{"a":1,"t":9`: "a=1 =?'(broken JSON)'", `{"t":9,`: "=?'(broken JSON)'", `{"m":{"a":1,"t":"9`: "m.a=1 =?'(broken JSON)'",
	`{"t":9 "u":1}`: "=?'(broken JSON)'", `{'t': 95}`: "=?'(broken JSON)'", `{"t":95} ok`: "t=95 =?'(broken JSON)'",

	// Items have the names of their keys.
	`{"values":[{"id":"rpm","v":1510},{"id":"temp","v":71}]}`:                 "values[rpm].v=1510 values[temp].v=71",
	`[{"id":"a","name":"temp","v":1},{"id":"a","name":"rpm","v":2}]`:          "[a/temp].v=1 [a/rpm].v=2",
	`[{"id":7,"type":"temp","v":1},{"id":"x[0].y","type":"Float","v":2}]`:     `[7/temp].v=1 [x\[0\].y].type='Float' [x\[0\].y].v=2`,
	`[{"n":5,"mean":2},{"v":3}]`:                                              "0.n=5 0.mean=2 1.v=3",
	`[{"id":"a","t":2,"v":95},{"id":"b","t":0,"v":1},{"id":"a","t":1,"v":6}]`: "[a].t=2 [a].v=95 [b].t=0 [b].v=1",

	// A value that its sender calls bad is no number.
	`{"v":20,"q":false}`: "v='20 (bad quality)' q=0", `{"v":230,"q":-12}`: "v=230 q=-12", `{"quality":"Bad_Stale","value":1}`: "quality='Bad_Stale' value='1 (bad quality)'",
	`{"temp":0,"status":"Bad","ts":7}`: "temp='0 (bad quality)' status='Bad' ts=7", `{"temp":95,"status":"error","q":false}`: "temp=95 status='error' q=0",
	`{"payload":0,"statusCode":{"value":2150694912}}`: "payload='0 (bad quality)' statusCode.value=2150694912",
	`{"T":{"StatusCode":2147483648}}`:                 "T.StatusCode=2147483648 T='(bad quality)'",

	// A batch has samples of the same fields.
	`[{"ts":2,"temp":95},{"ts":1,"temp":94}]`: "0.ts=2 0.temp=95 1.ts=1 1.temp=94 ts=1 temp=94 ts=2 temp=95",

	// A payload may be one item.
	`{"tag":"oven","value":95}`: "tag='oven' value=95 [oven].value=95", `{"id":"a81f","value":95}`: "id='a81f' value=95",
}

// formats are written after the public descriptions of these products and standards.
var formats = []struct{ name, payload, want string }{
	{"Kepware", `{"timestamp":1798400000000,"values":[{"id":"Line1.Oven.Temp","v":95,"q":true,"t":17},{"id":"Line1.Oven.Rpm","v":0,"q":false,"t":16}]}`,
		"timestamp=1798400000000 values[Line1.Oven.Temp].v=95 values[Line1.Oven.Temp].q=1 values[Line1.Oven.Temp].t=17 " +
			"values[Line1.Oven.Rpm].v='0 (bad quality)' values[Line1.Oven.Rpm].q=0 values[Line1.Oven.Rpm].t=16"},
	{"Ignition", `{"timestamp":17,"metrics":[{"name":"Oven/Temp","dataType":"Float","value":95.5,"qualityCode":192},{"name":"Oven/Door","value":true,"qualityCode":-2147483133}]}`,
		"timestamp=17 metrics[Oven/Temp].dataType='Float' metrics[Oven/Temp].value=95.5 metrics[Oven/Temp].qualityCode=192 " +
			"metrics[Oven/Door].value='true (bad quality)' metrics[Oven/Door].qualityCode=-2147483133"},
	{"Node-RED, one node", `{"value":{"dataType":"Double","value":95},"statusCode":{"value":0},"sourceTimestamp":"2026-12-24T06:00:00Z"}`,
		"value.dataType='Double' value.value=95 statusCode.value=0 sourceTimestamp='2026-12-24T06:00:00Z'"},
	{"Node-RED, several nodes", `[{"nodeId":"ns=2;s=Oven.Temp","browseName":"Temp","value":95},{"nodeId":"ns=2;i=7","value":{"value":0},"statusCode":{"value":2150891520}}]`,
		"[ns=2;s=Oven.Temp].browseName='Temp' [ns=2;s=Oven.Temp].value=95 [ns=2;i=7].value.value='0 (bad quality)' [ns=2;i=7].statusCode.value=2150891520"},
	{"OPC UA PubSub", `{"MessageType":"ua-data","Messages":[{"DataSetWriterId":4,"Payload":{"Temp":{"Value":{"Type":11,"Body":95}},"Rpm":{"Value":1,"StatusCode":{"Symbol":"BadNoData"}}}}]}`,
		"MessageType='ua-data' Messages[4].Payload.Temp.Value.Type=11 Messages[4].Payload.Temp.Value.Body=95 " +
			"Messages[4].Payload.Rpm.Value='1 (bad quality)' Messages[4].Payload.Rpm.StatusCode.Symbol='BadNoData'"},
	{"SenML", `[{"bn":"urn:dev:oven:","bt":1.7e9,"bv":90,"n":"temp","u":"Cel","v":5},{"n":"temp","t":-60,"v":-30},{"n":"door","vb":false},{"bn":"urn:dev:fan","bv":0,"v":3}]`,
		"[urn:dev:oven:temp].u='Cel' [urn:dev:oven:temp].v=95 [urn:dev:oven:temp/Cel].v=95 [urn:dev:oven:temp].t=-60 [urn:dev:oven:door].vb=0 [urn:dev:fan].v=3"},
	{"Shelly", `{"src":"plug-1","method":"NotifyStatus","params":{"ts":17.5,"switch:0":{"id":0,"apower":8.9,"aenergy":{"by_minute":[1,2]},"temperature":{"tC":95}}}}`,
		"src='plug-1' method='NotifyStatus' params.ts=17.5 params.switch:0.id=0 params.switch:0.apower=8.9 " +
			"params.switch:0.aenergy.by_minute.0=1 params.switch:0.aenergy.by_minute.1=2 params.switch:0.temperature.tC=95"},
	{"Tasmota", `{"Time":"2026-12-24T06:00:00","DS18B20-1":{"Id":"0316A27949FF","Temperature":95.0},"AM2301":{"Temperature":nan,"Humidity":null},"ENERGY":{"Power":[12,7]},"TempUnit":"C"}`,
		"Time='2026-12-24T06:00:00' DS18B20-1.Id='0316A27949FF' DS18B20-1.Temperature=95 AM2301.Temperature='nan' AM2301.Humidity='null' ENERGY.Power.0=12 ENERGY.Power.1=7 TempUnit='C'"},
	{"Zigbee2MQTT", `{"battery":100,"contact":false,"linkquality":87,"temperature":21.4,"update":{"state":"idle"}}`,
		"battery=100 contact=0 linkquality=87 temperature=21.4 update.state='idle'"},
	{"ChirpStack", `{"deviceInfo":{"devEui":"a8b1"},"fCnt":9,"object":{"temp":95},"rxInfo":[{"gatewayId":"0016c0","uplinkId":4,"rssi":-36,"channel":3},{"gatewayId":"0016c1","rssi":-90}]}`,
		"deviceInfo.devEui='a8b1' fCnt=9 object.temp=95 rxInfo[0016c0].uplinkId=4 rxInfo[0016c0].rssi=-36 rxInfo[0016c0].channel=3 rxInfo[0016c1].rssi=-90"},
}

func expect(t *testing.T, topic, payload, want string) {
	t.Helper()
	if readings, isCut := new(Reader).Read(topic, []byte(payload)); describe(readings) != want || isCut {
		t.Errorf("%q, cut: %t\ngot  %s\nwant %s", payload, isCut, describe(readings), want)
	}
}

func TestWhatIsClearIsForgiven(t *testing.T) {
	for payload, want := range forgiven {
		expect(t, "t", payload, want)
	}
}

func TestFormatsOfProducts(t *testing.T) {
	for _, f := range formats {
		t.Run(f.name, func(t *testing.T) { expect(t, "t", f.payload, f.want) })
	}
}

func TestNoNumberIsGuessed(t *testing.T) {
	for text, want := range map[string]float64{
		"95.5 C": 95.5, "95,5": 95.5, "95,5°C": 95.5, "-0,125": -0.125, "1.234,5": 1234.5, "1234,567": 1234.567, "+7": 7, "40%": 40, "1.234": 1.234, "2e3 Hz": 2000, "False": 0,
	} {
		if n, _ := numberIn(text); n != want {
			t.Errorf("%q is %v, want %v", text, n, want)
		}
	}
	for _, text := range []string{
		"1,234", "1.200 rpm", "-12,000", "1,234.5", "1,2,3", "1.2.3", "1 234", "ERR", "20 ERR", "404 Not Found", "1.2 kW", "5k", "1F", "0x10", "1_0", "Inf", "1e308", "-", "e", ",", "2026-12-24", "<5", "°C",
	} {
		if n, _ := numberIn(text); !math.IsNaN(n) {
			t.Errorf("%q is %v", text, n)
		}
	}
	readings, _ := new(Reader).Read("t", []byte(`[12345678901234567891,"1.10",2.50]`))
	for i, want := range []string{"12345678901234567891", "1.10", ""} {
		if _, text := readings[i].Value(); text != want {
			t.Errorf("the text is %q, want %q", text, want)
		}
	}
}

func find(t *testing.T, topic, payload, name string, b *Birth) string {
	t.Helper()
	f, err := ParseField(name)
	must(t, err)
	return describe(new(Reader).Find(topic, []byte(payload), &f, b))
}

// TestBoundsAreReported: what Read leaves out, Find still finds.
func TestBoundsAreReported(t *testing.T) {
	long := strings.Repeat("x", 300)
	for name, payload := range map[string]string{"w.5000": `{"w":[` + strings.Repeat("0,", 5000) + `95],"t":1}`, long: `{"` + long + `":95,"t":1}`} {
		if readings, isCut := new(Reader).Read("t", []byte(payload)); !isCut || !strings.HasSuffix(describe(readings), "t=1") || find(t, "t", payload, name, nil) != name+"=95" {
			t.Errorf("%.20s: cut: %t, %d readings", name, isCut, len(readings))
		}
	}
	if readings, isCut := new(Reader).Read("t", []byte(strings.Repeat("[", 1<<20))); !isCut || describe(readings) != "=?'(broken JSON)'" {
		t.Errorf("deep lists: cut: %t, %s", isCut, describe(readings))
	}
	readings, _ := new(Reader).Read("t", []byte("{"+strings.Repeat(`"a":1,`, 1<<18)+`"t":95}`))
	if len(readings) != maxReadings+1 || describe(readings[maxReadings:]) != "=?'(too many fields)'" {
		t.Errorf("%d readings", len(readings))
	}
}

func TestFind(t *testing.T) {
	const batch = `{"values":[{"id":"a.b","v":71},{"id":"0","v":1510},{"id":"a.b","v":95}]}`
	for name, want := range map[string]string{
		"values[a.b].v": "values[a.b].v=71 values[a.b].v=95", "values.1.v": "values[0].v=1510", "values[0].v": "values[0].v=1510", "values.0.id": "values[a.b].id='a.b'",
		"values": "", "": "", "values.3.v": "", "values.0.v.x": "", "values.0": "",
	} {
		if got := find(t, "t", batch, name, nil); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	for _, name := range []string{"a..b", "a.", ".a", "a[", "a[]", "a[b]c", "a]", `a\`, "a[b[c]]", strings.Repeat("a.", maxDepth) + "a"} {
		if f, err := ParseField(name); err == nil {
			t.Errorf("%q is %+v", name, f.steps)
		}
	}
}

func TestSparkplug(t *testing.T) {
	birth := sparkplugtest.Metrics(sparkplugtest.Metric{Name: "Oven/t.in", Alias: 1, Type: sparkplugtest.Double, Value: 60.0}, sparkplugtest.Metric{Name: "rpm", Alias: 2, Type: sparkplugtest.Int32, Value: int32(-5)})
	data := sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 1, Value: 95.0}, sparkplugtest.Metric{Alias: 1, Value: 20.0, IsHistorical: true}, sparkplugtest.Metric{Alias: 2, Value: int32(-900)}, sparkplugtest.Metric{Alias: 3})
	expect(t, sparkplugtest.DeviceBirth, birth, `Oven/t\.in=60 rpm=-5`)
	expect(t, sparkplugtest.DeviceData, data, "[alias 1]=95 [alias 2]=?'4294966396' [alias 3]='null'")
	expect(t, sparkplugtest.DeviceData, `{"t":1}`, "t=1")
	b := ParseBirth([]byte(birth))
	if got := find(t, sparkplugtest.DeviceData, data, `Oven/t\.in`, b) + " " + find(t, sparkplugtest.DeviceData, data, "rpm", b) + find(t, sparkplugtest.DeviceData, data, "rpm", nil); got != `Oven/t\.in=95 rpm=-900` {
		t.Error(got)
	}
}

// leaves counts the values of valid JSON.
func leaves(v any) (n int) {
	switch v := v.(type) {
	case map[string]any:
		for _, member := range v {
			n += leaves(member)
		}
	case []any:
		for _, item := range v {
			n += leaves(item)
		}
	default:
		return 1
	}
	return n
}

// FuzzRead: valid JSON is never broken, and each reading is found again by its name.
func FuzzRead(f *testing.F) {
	for payload := range forgiven {
		f.Add([]byte(payload))
	}
	for _, x := range formats {
		f.Add([]byte(x.payload))
	}
	f.Add([]byte(sparkplugtest.Sparkplug("birth")))
	f.Fuzz(func(t *testing.T, payload []byte) {
		new(Reader).Read(sparkplugtest.DeviceData, payload)
		readings, isCut := new(Reader).Read("t", payload)
		var v any
		if json.Unmarshal(payload, &v) == nil {
			isBroken := slices.ContainsFunc(readings, func(r Reading) bool { return r.Kind == Unreadable && r.value.raw == brokenText })
			if isBroken || !isCut && len(readings) == 0 && leaves(v) > 0 && !strings.Contains(string(payload), "[") {
				t.Fatalf("valid JSON gives %s", describe(readings))
			}
		}
		for _, r := range readings[:min(len(readings), 20)] {
			if r.IsEarlier = false; r.Kind == Plain && r.value.raw != badText && !strings.Contains(string(payload), `"vs"`) && !strings.Contains(find(t, "t", string(payload), r.Name, nil), describe([]Reading{r})) {
				t.Fatalf("%s is not found", describe([]Reading{r}))
			}
		}
	})
}

// FuzzShape: a payload has no field that a readable one of its shape lacks.
func FuzzShape(f *testing.F) {
	for _, pair := range [][2]string{
		{`{"t":1,"s":"a"}`, `{"t": -20.5,"s":"bc"}`}, {`{"t1":1}`, `{"t2":1}`}, {`{"w":[]}`, `{"w":[5]}`}, {`[{"id":1,"v":1}]`, `[{"id":2,"v":1}]`},
		{`{"a":"x","b":1}`, `{"a":"x\",\"c","b":1}`}, {`{"a":"x"}`, `{"a":{"x":1}}`}, {"1", "22.5"},
		{`{"T":{"StatusCode":0}}`, `{"T":{"StatusCode":2147483648}}`}, {`{"tag":"a","v":1}`, `{"tag":"b","v":1}`},
	} {
		f.Add([]byte(pair[0]), []byte(pair[1]))
	}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		var x, y Reader
		known, _ := x.Read("t", a)
		if shape := x.ShapeOfLast(a); shape == 0 || shape != y.Shape(b) {
			return
		}
		others, _ := y.Read("t", b)
		for _, r := range others {
			if r.Kind != Unreadable && !slices.ContainsFunc(known, func(k Reading) bool { return k.Name == r.Name }) {
				t.Errorf("%q has the field %q, and %q has not", b, r.Name, a)
			}
		}
	})
}

func TestValuesHaveNoShape(t *testing.T) {
	var r Reader
	if a, b := r.Shape([]byte(`{"t":1,"s":"a","w":[1,2]}`)), r.Shape([]byte(`{"t": -20.5,"s":"bc","w":[10,0.2]}`)); a == 0 || a != b {
		t.Errorf("the shapes are %x and %x", a, b)
	}
}

func BenchmarkRead(b *testing.B) {
	var r Reader
	payload := []byte(`{"time":"2026-12-24T06:00:00.123Z","seq":81234,"temperature":21.53,"humidity":48.2,"vibration":0.031,"state":"running"}`)
	b.Run("readings", func(b *testing.B) {
		for b.Loop() {
			r.Read("plant/data/7", payload)
		}
	})
	b.Run("shape", func(b *testing.B) {
		for b.Loop() {
			r.Shape(payload)
		}
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
