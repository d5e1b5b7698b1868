package payload

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// wrappers put a value into the members that Shoal knows. They are for fmt, with the value and a number.
var wrappers = []string{
	`[{"n":"a%[2]d","vs":%[1]s}]`, `[{"bn":"b","u":"Cel","v":%[1]s,"t":%[2]d}]`, `[{"ts":%[2]d,"temp":%[1]s},{"ts":-1}]`, `[{"id":"a","value":%[1]s,"q":%[2]d}]`,
	`{"tag":"a%[2]d","value":%[1]s}`, `{"quality":%[1]s,"t":%[2]d}`, `{"StatusCode":{"code":%[1]s,"x":%[2]d}}`, `{"DataSetWriterId":%[2]d,"Payload":%[1]s}`,
	`{"status":"bad","v":%[1]s,"ts":179900000%[2]d}`, `[{"deviceId":"d%[2]d","ts":1799000000,"a":%[1]s}]`, `{"ts":%[1]s,"id":%[2]d}`, `{"a":%[1]s,"name":"%[2]d"}`, `[%[1]s,%[2]d]`,
}

// TestStepsGrowWithSize: however a payload nests, each of its bytes costs a few steps.
func TestStepsGrowWithSize(t *testing.T) {
	const stepsPerByte = 24
	keys, err := parseKeys([]string{"a.deviceId", "deviceId"}, []string{"temp.ts", "ts"}, "", "")
	must(t, err)
	worst := 0.0
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 107))
		payload := []string{"1", `"` + strings.Repeat("x", 5000) + `"`, "{" + strings.Repeat(`"temperature":1,`, 300) + `"v":1}`}[r.IntN(3)]
		kinds := r.Perm(len(wrappers))[:1+r.IntN(3)]
		for range r.IntN(45) {
			payload = fmt.Sprintf(wrappers[kinds[r.IntN(len(kinds))]], payload, r.IntN(10))
		}
		if r.IntN(5) == 0 {
			payload = payload[:1+r.IntN(len(payload))]
		}
		for _, reader := range []*Reader{{}, {ArrivalUs: 18e14}, {Keys: keys, ArrivalUs: 18e14}} {
			readings, _ := reader.Read("t", []byte(payload))
			steps := reader.steps
			if n := len(readings); n > 0 {
				if f, err := ParseField(readings[r.IntN(n)].Name); err == nil {
					reader.Find("t", []byte(payload), &f, nil)
				}
			}
			if worst = max(worst, float64(max(steps, reader.steps))/float64(len(payload))); worst > stepsPerByte {
				t.Fatalf("seed %d: %d and %d steps for %d bytes: %.300s", seed, steps, reader.steps, len(payload), payload)
			}
		}
	}
	if t.Logf("at most %.1f steps for a byte", worst); worst < 2 {
		t.Error("the steps are not counted")
	}
}
