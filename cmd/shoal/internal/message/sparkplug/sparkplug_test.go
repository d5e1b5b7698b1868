//test:package serial

package sparkplug

import (
	"bytes"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

func topicOf(name string) Topic {
	t, _ := ParseTopic(name)
	return t
}

func recorded(name string) []byte { return []byte(sparkplugtest.Sparkplug(name)) }

func document(payload []byte, b Birth) (string, error) {
	p, err := Decode(payload, b)
	if err != nil {
		return "", err
	}
	return p.JSON(topicOf(sparkplugtest.DeviceData), time.UnixMilli(7), 1<<20)
}

// readings returns name=value for each metric.
func readings(t *testing.T, payload []byte, b Birth) (all []string) {
	t.Helper()
	text, err := document(payload, b)
	must(t, err)
	var decoded struct {
		Metrics []struct {
			Name  string
			Value json.RawMessage
		}
	}
	must(t, json.Unmarshal([]byte(text), &decoded))
	for _, m := range decoded.Metrics {
		all = append(all, m.Name+"="+string(m.Value))
	}
	return all
}

func withMetric(metric []byte) []byte { return appendBytes(nil, payloadMetrics, metric) }

func declaring(name string) []byte {
	return withMetric(appendVarint(appendBytes(nil, metricName, []byte(name)), metricAlias, 1))
}

func TestTopics(t *testing.T) {
	for name, birth := range map[string]string{
		sparkplugtest.DeviceData: sparkplugtest.DeviceBirth, "spBv1.0/g/NDEATH/n": sparkplugtest.NodeBirth, "site/" + sparkplugtest.DeviceData: "site/" + sparkplugtest.DeviceBirth,
		"x" + sparkplugtest.DeviceData: "", sparkplugtest.DeviceData + "/x": "", "spBv1.0/g/DDATA/n": "", "spBv1.0/STATE/host": "", "spBv1.0/": "",
	} {
		if topic, ok := ParseTopic(name); ok != (birth != "") || ok && (topic.Birth() != birth || topic.String() != name) {
			t.Errorf("%s: %#v, %v", name, topic, ok)
		}
	}
}

func TestPayloadsOfSparkplugClient(t *testing.T) {
	wantEqual(t, readings(t, recorded("types"), nil), []string{
		"Int8=-128", "Int16=-2", "Int32=-2147483648", "Int64=-9007199254740993", "UInt8=255", "UInt16=65535", "UInt32=4294967295", "UInt64=18446744073709551615",
		"Float=0.1", "Double=1e+300", "Boolean=true", `String="a \"ü\"\n"`, `Text="1,2"`, "DateTime=1798400000001", `Bytes="AP8="`, "Template/rpm=-900",
		`DataSet=[{"a":-1,"b":"x"}]`, `NaN="NaN"`, "null=null", "old=1",
	})
	if text, _ := document(recorded("types"), nil); !strings.Contains(text, `"timestamp":5000,"historical":true,"transient":false,"properties":{"Quality":192,"engUnit":"bar"}`) {
		t.Error(text)
	}
	wantEqual(t, readings(t, recorded("node-birth"), nil), []string{"Node Control/Rebirth=false", "bdSeq=0"})
	for data, birth := range map[string]string{"data": "birth", "swapped-data": "swapped-birth", "deflated-data": "gzipped-birth"} {
		wantEqual(t, readings(t, recorded(data), ParseBirth(recorded(birth))), []string{"temp=21.5", "rpm=-900"})
	}
}

// TestBirthGivesTheSign: Sparkplug 3 lets data leave out the types.
func TestBirthGivesTheSign(t *testing.T) {
	for _, metric := range [][]byte{appendVarint(nil, metricAlias, 1), appendBytes(nil, metricName, []byte("rpm"))} {
		wantEqual(t, readings(t, withMetric(appendVarint(metric, intValue, 1<<32-5)), ParseBirth(recorded("birth"))), []string{"rpm=-5"})
	}
}

// TestMissingTypeIsNotGuessed: libraries write a negative number with 8, 16, 32 or 64 bits.
func TestMissingTypeIsNotGuessed(t *testing.T) {
	named := func() []byte { return appendBytes(nil, metricName, []byte("other")) }
	for matters, metrics := range map[bool][][]byte{
		true: {
			appendVarint(named(), intValue, 1<<32-5), appendVarint(named(), intValue, 1<<16-5), appendVarint(named(), intValue, 1<<8-5),
			appendVarint(named(), intValue, 1<<64-5), appendVarint(named(), longValue, 1<<64-5), appendBytes(named(), bytesValue, []byte{1}),
		},
		false: {
			appendVarint(named(), intValue, 127), appendVarint(named(), intValue, 900), appendVarint(named(), intValue, 1<<31-1),
			appendVarint(named(), longValue, 1<<32-5), appendBytes(named(), stringValue, []byte("a")),
			appendVarint(appendVarint(named(), intValue, 1<<32-5), metricNull, 1), appendVarint(appendVarint(named(), intValue, 1<<32-5), metricType, typeUInt32),
		},
	} {
		for _, metric := range metrics {
			payload, b := withMetric(metric), ParseBirth(recorded("birth"))
			p, err := Decode(payload, b)
			must(t, err)
			_, pinned := Unpin(Pin(topicOf(sparkplugtest.DeviceData), payload, b)) // a later birth must be able to give the type
			if err := p.CheckDeclared(topicOf(sparkplugtest.DeviceData)); (err != nil) != matters || (pinned == nil) != matters {
				t.Errorf("%q: %v; pinned: %t", metric, err, pinned != nil)
			}
		}
	}
}

func TestAliasOfTwoMetricsHasNoName(t *testing.T) {
	if name := ParseBirth(slices.Concat(declaring("a"), declaring("b"), declaring("b"))).NameOf(1); name != "" {
		t.Error(name)
	}
}

func array(typeName, data string) []byte {
	return withMetric(appendBytes(appendVarint(nil, metricType, uint64(slices.Index(typeNames, typeName))), bytesValue, []byte(data)))
}

func TestArrays(t *testing.T) {
	for want, payload := range map[string][]byte{
		"[-30000,30000]": array("Int16Array", "\xd0\x8a\x30\x75"), "[250]": array("UInt8Array", "\xfa"), "[1.5]": array("FloatArray", "\x00\x00\xc0\x3f"),
		"[2]": array("DoubleArray", "\x00\x00\x00\x00\x00\x00\x00\x40"), "[false,false,true]": array("BooleanArray", "\x03\x00\x00\x00\x34"),
		`["a","","bc"]`: array("StringArray", "a\x00\x00bc\x00"), "[]": array("DateTimeArray", ""),
	} {
		wantEqual(t, readings(t, payload, nil), []string{"=" + want})
	}
}

func TestPayloadsAreBounded(t *testing.T) {
	var nested []byte
	for range 2 * maxDepth {
		nested = appendBytes(nil, templateValue, withMetric(nested))
	}
	for want, payloads := range map[string][][]byte{
		"too large": {
			compressed(make([]byte, maxInflatedBytes+1)),
			bytes.Repeat(withMetric(nil), maxMetrics+1), array("Int8Array", strings.Repeat("x", 1<<20)),
		},
		"levels":           {withMetric(nested)},
		"size of an array": {array("BooleanArray", "\xff\xff\xff\xff"), array("Int32Array", "x")},
		"Protocol Buffers": {[]byte(`{"temp": 1}`), []byte("hi"), recorded("data")[:12]},
	} {
		for _, payload := range payloads {
			_, err := document(payload, nil)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	}
}

// FuzzPayload: a payload is refused or becomes JSON, and the same after Pin and Unpin.
func FuzzPayload(f *testing.F) {
	for _, name := range []string{"types", "node-birth", "data", "deflated-data"} {
		f.Add(recorded(name))
	}
	f.Add(array("BooleanArray", "\x03\x00\x00\x00\x34"))
	f.Add([]byte("\x00\x00\x00\x09" + pinMark))
	b := ParseBirth(recorded("birth"))
	f.Fuzz(func(t *testing.T, payload []byte) {
		if text, err := document(payload, b); err == nil && !json.Valid([]byte(text)) {
			t.Error(text)
		}
		payload, _ = Unpin(payload)
		if back, _ := Unpin(Pin(topicOf(sparkplugtest.DeviceData), payload, b)); !bytes.Equal(back, payload) {
			t.Errorf("%q has become %q", payload, back)
		}
	})
}

// noteStore is the replicated state.
type noteStore map[string][]byte

func (s noteStore) apply(changes []Note) {
	for _, n := range changes {
		if s[n.Key] = n.Value; n.Value == nil {
			delete(s, n.Key)
		}
	}
}

func (s noteStore) load(maxBytes int) *Births {
	b := NewBirths(maxBytes)
	for _, key := range slices.Sorted(maps.Keys(s)) {
		b.Restore(Note{key, s[key]})
	}
	return b
}

// TestRandomQueue: each message gets the birth before it, although owners change, and entries leave out of order.
func TestRandomQueue(t *testing.T) {
	type entry struct {
		seq   uint64
		topic Topic
		want  string
	}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var queue []entry
		inForce := map[string]string{}
		for seq := uint64(1); seq < 60; seq++ {
			e := entry{seq: seq, topic: topicOf([]string{sparkplugtest.NodeBirth, "spBv1.0/g/NDATA/n", sparkplugtest.DeviceBirth, sparkplugtest.DeviceData, sparkplugtest.DeviceBirth + "2", sparkplugtest.DeviceData + "2"}[random.IntN(6)])}
			if e.topic.Type == "NBIRTH" {
				clear(inForce)
			}
			if e.topic.IsBirth() {
				inForce[e.topic.Birth()] = fmt.Sprint(seq)
			}
			e.want = inForce[e.topic.Birth()]
			queue = append(queue, e)
		}
		store := noteStore{}
		b := store.load(1 << 20)
		for len(queue) > 0 {
			store.apply(b.Prune(queue[0].seq))
			n := 1 + random.IntN(min(len(queue), 12))
			for _, e := range queue[:n] {
				if e.topic.IsBirth() {
					changes, _ := b.Learn(e.seq, e.topic, declaring(e.want))
					store.apply(changes)
				} else if got := b.At(e.seq, e.topic); (got == nil) != (e.want == "") || got != nil && got.NameOf(1) != e.want {
					t.Fatalf("seed %d: entry %d has the birth %v, want %q", seed, e.seq, got, e.want)
				}
			}
			gone := random.IntN(n)
			if queue = slices.Delete(queue, gone*random.IntN(2), gone+1); random.IntN(2) == 0 {
				b = store.load(1 << 20)
			}
		}
		if store.apply(b.Prune(60)); len(store) != len(inForce) {
			t.Fatalf("seed %d: %d births are stored, and %d in force", seed, len(store), len(inForce))
		}
	}
}

func TestSilentDevicesAreForgottenFirst(t *testing.T) {
	store, b := noteStore{}, NewBirths(10_000)
	for i := range uint64(500) {
		changes, _ := b.Learn(2*i+1, topicOf(fmt.Sprint(sparkplugtest.DeviceBirth, i)), declaring("a"))
		if store.apply(changes); len(store) > 40 || b.At(2*i+2, topicOf(sparkplugtest.DeviceData+"0")) == nil {
			t.Fatalf("after %d births, %d are stored, or the busy device is forgotten", i, len(store))
		}
	}
}

func compressed(payload []byte) []byte {
	var deflated bytes.Buffer
	w, _ := zlib.NewWriterLevel(&deflated, zlib.BestSpeed)
	w.Write(payload)
	w.Close()
	return appendBytes(appendBytes(nil, payloadUUID, []byte("SPBV1.0_COMPRESSED")), payloadBody, deflated.Bytes())
}

// TestRefusalTakesLittleMemory: a payload that would be far larger when it is decoded is refused before it is. The bound
// includes garbage. Decompressing takes twice its result, and twice that under the race detector, so the test measures it.
func TestRefusalTakesLittleMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("decompresses large payloads")
	}
	if heaptest.RanInChild(t) {
		return
	}
	const size = 8_000_000
	zeros := bytes.NewReader(make([]byte, size))
	most := heaptest.Allocated(func() { _, _ = io.ReadAll(zeros) }) + 14<<20
	text := func(s string) []byte { return withMetric(appendBytes(nil, stringValue, bytes.Repeat([]byte(s), size))) }
	column := appendVarint(appendBytes(nil, dataSetColumns, make([]byte, size/2)), dataSetTypes, 1)
	row := appendBytes(nil, dataSetRows, appendBytes(nil, 1, nil))
	for name, payload := range map[string][]byte{
		"zero bytes":   text("\x00"),
		"no UTF-8":     text("\xff"),
		"brackets":     array("StringArray", strings.Repeat("<<<<<<<<<\x00", 50_000)),
		"booleans":     array("BooleanArray", "\x00\x00\x00\x03"+strings.Repeat("\x00", size)),
		"many metrics": bytes.Repeat(withMetric(nil), size/2),
		"a data set":   withMetric(appendBytes(nil, dataSetValue, append(column, bytes.Repeat(row, 1000)...))),
		"a long name":  declaring(strings.Repeat("\x00", size)),
	} {
		var err error
		payload = compressed(payload)
		if taken := heaptest.Allocated(func() { _, err = document(payload, nil) }); err == nil || !strings.Contains(err.Error(), "too large") || taken > most {
			t.Errorf("%s: %v, after %d MiB", name, err, taken>>20)
		}
	}
}

func TestEscapesAreNotUnderestimated(t *testing.T) {
	texts := []string{"ü", "\u2028", "\u2029", "\ufffd"}
	for b := range 256 {
		texts = append(texts, string([]byte{byte(b)}))
	}
	for _, text := range texts {
		quoted, _ := json.Marshal(text)
		if escapes, isPlain := measureEscapes(text); len(quoted) > 2+len(text)+escapes || isPlain && !json.Valid([]byte(`"`+text+`"`)) {
			t.Errorf("%q becomes %s, but has %d bytes of escapes; plain: %t", text, quoted, escapes, isPlain)
		}
	}
}

// TestPinnedNamesAreBounded: the message then has no names, because those of a later birth could be wrong.
func TestPinnedNamesAreBounded(t *testing.T) {
	data := withMetric(appendVarint(nil, metricAlias, 1))
	pinned := Pin(topicOf(sparkplugtest.DeviceData), data, ParseBirth(declaring(strings.Repeat("x", 1<<20))))
	if back, b := Unpin(pinned); len(pinned) > 100 || !bytes.Equal(back, data) || b == nil || b.NameOf(1) != "" {
		t.Errorf("%d bytes have become %d; has a birth: %t", len(data), len(pinned), b != nil)
	}
}

// TestEdgeNodeCannotPushOutOthers: whether it has many devices or long names, it loses its own births. That holds
// also for a neighbour that is large and silent.
func TestEdgeNodeCannotPushOutOthers(t *testing.T) {
	for _, name := range []string{"a", strings.Repeat("a", 60_000)} {
		b, seq := NewBirths(100_000), uint64(0)
		learn := func(topic, name string) {
			seq++
			b.Learn(seq, topicOf(topic), declaring(name))
		}
		learn("spBv1.0/g/NBIRTH/small", "a")
		learn("spBv1.0/g/NBIRTH/large", strings.Repeat("a", 20_000))
		for i := range 500 {
			learn(fmt.Sprint(sparkplugtest.DeviceBirth, i), name)
		}
		for _, node := range []string{"small", "large"} {
			if b.At(seq+1, topicOf("spBv1.0/g/NDATA/"+node)) == nil || b.bytes > b.maxBytes {
				t.Errorf("with names of %d bytes, edge node %s is forgotten, or births take too much: %d", len(name), node, b.bytes)
			}
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantEqual(t testing.TB, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
