package recordtest

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/shoalmq/shoal/cluster/logformat"
)

// Formats returns the formats of entries that this build reads, ascending.
func Formats() (list []uint32) {
	for format := uint32(logformat.FirstFormat); format <= logformat.LastFormat; format++ {
		if logformat.CheckFormat(format) == nil {
			list = append(list, format)
		}
	}
	return list
}

// Flip is a wrong version of the rules of a state machine: one rule is inverted in one format.
type Flip[Rules any] struct {
	Rule    string
	Format  uint32
	RulesOf func(format uint32) Rules
}

func (f Flip[Rules]) String() string { return fmt.Sprintf("%s in format %d", f.Rule, f.Format) }

// Flips returns two for each rule: it begins one release too early, or one too late. Rules is a struct of booleans.
// formats ascend.
func Flips[Rules any](formats []uint32, rulesOf func(uint32) Rules) (list []Flip[Rules]) {
	for i := range reflect.TypeFor[Rules]().NumField() {
		holds := func(n int) bool { return reflect.ValueOf(rulesOf(formats[n])).Field(i).Bool() }
		for n, flipped := range formats {
			if (n == 0 || holds(n-1) == holds(n)) && (n == len(formats)-1 || holds(n+1) == holds(n)) {
				continue
			}
			list = append(list, Flip[Rules]{reflect.TypeFor[Rules]().Field(i).Name, flipped, func(format uint32) Rules {
				rules := rulesOf(format)
				if format == flipped {
					reflect.ValueOf(&rules).Elem().Field(i).SetBool(!holds(n))
				}
				return rules
			}})
		}
	}
	return list
}

// Unnoticed returns the flips that no log of r shows, and sets r.Witnesses for the others. open returns an empty machine with
// the given rules. A format that is newer than r is left out.
func Unnoticed[Rules, R, E any](r *Recording, flips []Flip[Rules], open func(func(uint32) Rules) Machine[R, E]) (list []Flip[Rules]) {
	witnesses := map[string]int{}
	for _, flip := range flips {
		shows := func(l Log) bool {
			return slices.Contains(l.Formats, flip.Format) && differs(open(flip.RulesOf), l, r.Fields)
		}
		i := r.Witnesses[flip.String()]
		if flip.Format <= r.Format && !shows(r.Logs[i]) {
			if i = slices.IndexFunc(r.Logs, shows); i < 0 {
				list = append(list, flip)
				continue
			}
		}
		witnesses[flip.String()] = i
	}
	r.Witnesses = witnesses
	return list
}

// differs reports whether a machine computes something else for a log. A panic counts.
func differs[R, E any](m Machine[R, E], l Log, fields Fields) (differs bool) {
	defer func() { differs = recover() != nil || differs }()
	return Compare(m, l, fields) != nil
}
