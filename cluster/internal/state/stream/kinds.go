package stream

import (
	"errors"
	"fmt"
	"math/bits"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	errNoKind   = errors.New("no kind that this build knows")
	errTwoKinds = errors.New("two kinds at once")
	// ErrNotHere is the error for a kind that this group does not accept: a shard's kind at
	// the directory, or the other way round.
	ErrNotHere = errors.New("not for this group")
)

// Kind is one row of Kinds: how a group handles one field of a T.
type Kind[T, F any] struct {
	// Name is the field's name in the .proto file.
	Name string
	// Check returns an error if Apply does not understand the field of m. It is nil if this
	// group does not accept the field.
	Check func(m *T) error
	Apply F
}

// Kinds is the table for a message with exactly one field set: a Proposal or a Command. It
// has a row for every field of T, also for fields that this group does not accept:
// otherwise an entry with two kinds could look like one with a single kind. It is
// immutable.
type Kinds[T, F any] struct {
	rows func() []Kind[T, F] // by the index of their field in T's descriptor
}

// union is a message whose fields are all messages. "make proto" generates its method.
type union interface {
	proto.Message
	PresentFields() uint64
}

// NewKinds makes a table from the rows of the kinds that this group accepts, in any order.
// The table is built at its first use, so that only a node decodes the descriptor of T.
func NewKinds[T, F any](rows ...Kind[T, F]) Kinds[T, F] {
	return Kinds[T, F]{sync.OnceValue(func() []Kind[T, F] { return byField(rows) })}
}

// byField puts the rows in the order of T's fields, and adds a row without Check for each other
// field. It panics if a row names no field, if two name the same, or if a field is not a message.
func byField[T, F any](rows []Kind[T, F]) []Kind[T, F] {
	m, ok := any(new(T)).(union)
	if !ok {
		panic(fmt.Sprintf("stream: a field of %T is not a message", new(T)))
	}
	fields := m.ProtoReflect().Descriptor().Fields()
	table := make([]Kind[T, F], fields.Len())
	for _, row := range rows {
		f := fields.ByName(protoreflect.Name(row.Name))
		if f == nil || table[f.Index()].Name != "" {
			panic(fmt.Sprintf("stream: %s: no field of %T, or twice", row.Name, m))
		}
		table[f.Index()] = row
	}
	for i := range table {
		table[i].Name = string(fields.Get(i).Name())
	}
	return table
}

// Of returns the row of the one field that is set in m. It returns an error if no field or
// several are set, or if this group does not accept the field. It does not call Check.
func (kinds Kinds[T, F]) Of(m *T) (*Kind[T, F], error) {
	present := any(m).(union).PresentFields()
	if present == 0 {
		return nil, errNoKind
	}
	rows := kinds.rows()
	k := &rows[bits.TrailingZeros64(present)]
	if others := present & (present - 1); others != 0 {
		return nil, fmt.Errorf("%s and %s: %w", k.Name, rows[bits.TrailingZeros64(others)].Name, errTwoKinds)
	}
	if k.Check == nil {
		return nil, fmt.Errorf("%s: %w", k.Name, ErrNotHere)
	}
	return k, nil
}

// Apply returns the function that applies m. Of and Check must have accepted m before.
func (kinds Kinds[T, F]) Apply(m *T) F {
	present := any(m).(union).PresentFields()
	if present == 0 {
		panic("stream: a message is applied that was not checked")
	}
	return kinds.rows()[bits.TrailingZeros64(present)].Apply
}
