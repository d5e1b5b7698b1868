package shoalpb

import (
	"bytes"
	"io"
	"slices"

	"github.com/planetscale/vtprotobuf/protohelpers"
	"google.golang.org/protobuf/encoding/protowire"
)

// Decoder decodes log entries, and batches before they are in the log. Every replica decodes every
// publish and change of a route, so a Decoder reuses their memory; the generated code decodes the rest.
// That saves 37 % of the processor time in BenchmarkDecoder, 0.4 µs for each message on each replica.
// A Decoder must not be used concurrently. The zero value is ready.
type Decoder struct {
	commands slab[Command]
	appends  slab[Append]
	routes   slab[RouteChange]
	messages slab[Message] // only of batches: see Batch
}

// Reset ends the use of everything that was decoded, except for the strings of an entry, and for what
// its commands point to, such as the message of an Append.
func (d *Decoder) Reset() {
	d.commands.reset()
	d.appends.reset()
	d.routes.reset()
	d.messages.reset()
}

// slab has memory for values that are used for a short time.
type slab[T any] struct {
	all  []T
	used int
}

// slabValues is how many values a slab keeps for the next use.
const slabValues = 4096

// take returns n zero values.
func (s *slab[T]) take(n int) []T {
	if s.used+n > len(s.all) { // whoever uses the old values keeps them
		s.all, s.used = make([]T, max(n, min(2*len(s.all), slabValues))), 0
	}
	s.used += n
	return s.all[s.used-n : s.used]
}

func (s *slab[T]) reset() {
	if len(s.all) > slabValues {
		s.all = nil
	}
	clear(s.all[:min(s.used, len(s.all))])
	s.used = 0
}

// Field numbers of Entry, Proposal, Batch, Command and Append.
const (
	fieldProposals = 3
	fieldBatch     = 1
	fieldCommands  = 10
	fieldAppend    = 1
	fieldRoute     = 11
	fieldMessage   = 1
)

// sharedBytes is the size up to which the parts of a message share one piece of memory. Whoever
// keeps one part keeps it all.
const sharedBytes = 1 << 10

// Entry decodes an Entry, which then shares no memory with data.
func (d *Decoder) Entry(data []byte) (*Entry, error) {
	e := &Entry{}
	for len(data) > 0 {
		number, content, rest, err := cutField(data)
		if err != nil {
			return nil, err
		}
		if number == fieldProposals && content != nil {
			p := &Proposal{}
			if err := d.proposal(p, content); err != nil {
				return nil, err
			}
			e.Proposals = append(e.Proposals, p)
		} else if err := e.UnmarshalVT(data[:len(data)-len(rest)]); err != nil {
			return nil, err
		}
		data = rest
	}
	return e, nil
}

// Batch decodes a Batch that is only looked at: its messages and routes alias data, and end with
// Reset.
func (d *Decoder) Batch(data []byte) (*Batch, error) {
	b := &Batch{}
	return b, d.batch(b, data, true)
}

// cutField cuts the first field off data. content is what follows the length of a field that has
// one, and nil for other fields.
func cutField(data []byte) (number protowire.Number, content, rest []byte, err error) {
	number, kind, n := protowire.ConsumeTag(data)
	if n < 0 {
		return 0, nil, nil, protowire.ParseError(n)
	}
	if kind != protowire.BytesType {
		m, err := protohelpers.Skip(data) // as the generated code does
		if err == nil && m > len(data) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return 0, nil, nil, err
		}
		return number, nil, data[m:], nil
	}
	content, m := protowire.ConsumeBytes(data[n:])
	if m < 0 {
		return 0, nil, nil, protowire.ParseError(m)
	}
	return number, content, data[n+m:], nil
}

// only returns the content of the field with this number if data has no other field.
func only(data []byte, number protowire.Number) []byte {
	if n, content, rest, err := cutField(data); err == nil && n == number && len(rest) == 0 {
		return content
	}
	return nil
}

func (d *Decoder) proposal(p *Proposal, data []byte) error {
	if batch := only(data, fieldBatch); batch != nil {
		p.Batch = &Batch{}
		return d.batch(p.Batch, batch, false)
	}
	return p.UnmarshalVT(data)
}

// batch decodes a batch. brief: its messages alias data, and end with Reset.
func (d *Decoder) batch(b *Batch, data []byte, brief bool) error {
	count := 0
	for rest := data; len(rest) > 0; {
		number, content, next, err := cutField(rest)
		if err != nil {
			return err
		}
		if number == fieldCommands && content != nil {
			count++
		}
		rest = next
	}
	if count > 0 {
		b.Commands = make([]*Command, 0, count)
	}
	commands := d.commands.take(count)
	for len(data) > 0 {
		number, content, rest, err := cutField(data)
		switch {
		case err != nil:
		case number == fieldCommands && content != nil:
			c := &commands[len(b.Commands)]
			b.Commands = append(b.Commands, c)
			err = d.command(c, content, brief)
		default:
			err = b.UnmarshalVT(data[:len(data)-len(rest)])
		}
		if err != nil {
			return err
		}
		data = rest
	}
	return nil
}

func (d *Decoder) command(c *Command, data []byte, brief bool) error {
	if route := only(data, fieldRoute); route != nil {
		c.Route = &d.routes.take(1)[0]
		if brief {
			return c.Route.UnmarshalVTUnsafe(route)
		}
		return c.Route.UnmarshalVT(route)
	}
	message := only(only(data, fieldAppend), fieldMessage)
	if message == nil {
		return c.UnmarshalVT(data)
	}
	c.Append = &d.appends.take(1)[0]
	if brief {
		c.Append.Message = &d.messages.take(1)[0]
		return c.Append.Message.UnmarshalVTUnsafe(message)
	}
	c.Append.Message = &Message{}
	return c.Append.Message.decode(message)
}

func (m *Message) decode(data []byte) error {
	if len(data) > sharedBytes {
		return m.UnmarshalVT(data)
	}
	err := m.UnmarshalVTUnsafe(bytes.Clone(data))
	// So nobody who appends to one part changes the next.
	m.Payload, m.Properties = slices.Clip(m.Payload), slices.Clip(m.Properties)
	return err
}
