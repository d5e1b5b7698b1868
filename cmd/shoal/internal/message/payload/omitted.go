package payload

import (
	"bytes"
	"slices"
)

// Omitted is what a message may have of a field, beside the readings that Find returns.
type Omitted struct {
	// Historical counts the metrics of Sparkplug B that an edge node has stored and sent later.
	Historical int
	// LacksBirth: a metric of Sparkplug B that no birth declares may be the field.
	LacksBirth bool
	// InList: only the items of a list that is no batch have the field.
	InList bool
	// IsBroken: the payload has a list with the field, and cannot be read to its end.
	IsBroken bool
}

// resolve gives the readings of Sparkplug B the names and signs of their birth, which may be nil.
func (r *Reader) resolve(birth *Birth) {
	for i := range r.readings {
		x := &r.readings[i]
		if *x = birth.Resolve(*x); x.Kind == Untyped || IsAlias(x.Name) {
			r.undeclared = append(r.undeclared, x.Name)
		}
	}
	for i, name := range r.historical {
		if r.historical[i] = birth.Resolve(Reading{Name: name}).Name; IsAlias(r.historical[i]) {
			r.undeclared = append(r.undeclared, name)
		}
	}
}

// Omitted gets a field with the readings that Find or FindEach has just given for it, and their payload.
func (r *Reader) Omitted(topic string, payload []byte, f *Field, found []Reading) (o Omitted) {
	isField := func(name string) bool { return name == f.name || Encloses(name, f.name) }
	for _, name := range r.historical {
		if isField(name) {
			o.Historical++
		}
	}
	if len(found) > 0 {
		o.IsBroken = r.failure != "" && found[0].IsListed()
		return o
	}
	o.LacksBirth = slices.ContainsFunc(r.undeclared, func(name string) bool { return IsAlias(name) || isField(name) })
	o.InList = !r.isSparkplug && r.hasInList(topic, payload, f)
	return o
}

// hasInList reads a payload again if that may be of use. FindEach keeps no readings of a payload with a list.
func (r *Reader) hasInList(topic string, payload []byte, f *Field) bool {
	if bytes.IndexByte(payload, '[') < 0 || len(f.steps) > 0 && f.isPlain && !bytes.Contains(payload, []byte(f.steps[len(f.steps)-1].text)) {
		return false
	}
	for x, isField := range Samples(r.ReadAll(topic, payload), f.name) {
		if isField && x.Name != f.name {
			return true
		}
	}
	return false
}
