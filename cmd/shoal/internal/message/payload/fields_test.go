package payload

import (
	"fmt"
	"strings"
	"testing"
)

// FuzzFindEachIsFind: an export has the readings of the charts, however many fields it has.
func FuzzFindEachIsFind(f *testing.F) {
	for _, seed := range [][2]string{
		{`{"temp":71.5,"motor":{"rpm":"900 rpm"},"state":"on","temp":3}`, "temp,motor.rpm,state,motor,,none"},
		{`{"tag":"oven","value":95,"quality":"bad"}`, "tag,value,quality"},
		{`{"tag":"oven","value":95}`, "tag,value,[oven].value"},
		{`{"n":"oven","u":"Cel","v":95,"bv":3,"t":1700000000}`, "n,v,t"},
		{`{"a":{"v":1,"q":0},"b":{"value":2,"status":"bad"},"ts":1700000000}`, "a.v,b.value,ts"},
		{`{"DataSetWriterId":1,"Payload":{"a":{"Value":1},"b":2}}`, "Payload.a.Value,Payload.b,DataSetWriterId"},
		{`{"values":[{"id":"temp","v":1},{"id":"rpm","v":2}]}`, "values.0.v,values[rpm].v,values"},
		{`{"a":1}{"a":2,"b":nan,"c":`, "a,b,c"},
		{`{"a.b":1,"":{"a":2},"a":{"b":3}}`, `a\.b,a.b,a`},
		{`{"a":{"quality":"bad"},"b":1}`, "a,b,c"},
		{`{"a":{"x":,,"y":1},"b":2}{"c":3}`, "a,b,c"},
		{`{"id":5,"status":"bad","a":1}`, "id,a,b"},
		{`21.5`, ",a,b"},
	} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, payload, names string) {
		var fields []Field
		for name := range strings.SplitSeq(names, ",") {
			if field, err := ParseField(name); err == nil {
				fields = append(fields, field)
			}
		}
		values := func(readings []Reading) (list []string) {
			for _, x := range readings {
				number, text := x.WholeValue()
				list = append(list, fmt.Sprint(number, text, x.TimeInBatch()))
			}
			return list
		}
		var all, one Reader
		for i, readings := range all.FindEach("t", []byte(payload), fields, nil) {
			if got, want := values(readings), values(one.Find("t", []byte(payload), &fields[i], nil)); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%q has %q in %q, want %q", fields[i].name, got, payload, want)
			}
		}
	})
}
