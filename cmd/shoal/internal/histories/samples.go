package histories

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// MaxFields bounds the fields of a query for samples.
const MaxFields = 100

// Sample has the values that one device has measured at one time.
type Sample struct {
	// Time is the one that the history's key time finds, or else when the history stored the message.
	Time  time.Time `json:"time"`
	Topic string    `json:"topic"`
	// Device is present if the history's key device finds one.
	Device string `json:"device,omitempty"`
	// Values: in the order of the request, without the fields that the sample lacks.
	Values []SampleValue `json:"values"`
}

// SampleValue is the value of one field in a sample.
type SampleValue struct {
	Field string `json:"field"`
	// Number is missing for a text. true counts as 1.
	Number *float64 `json:"number,omitempty"`
	// Text is the value, unless that is a bare number.
	Text string `json:"text,omitempty"`
}

// Samples is a page of samples, in the order in which their messages arrived. It may be short or empty although more follow.
type Samples struct {
	// Items is empty if the request asks for CSV.
	Items []Sample `json:"items"`
	// CSVHead is the first line of a file, if the request asks for CSV.
	CSVHead string `json:"csv_head,omitempty"`
	// CSV has a line for each sample, with its line break, if the request asks for it.
	CSV []string `json:"csv,omitempty"`
	// WithoutField: selected messages that have none of the fields, and that are not left out for another reason.
	WithoutField uint64 `json:"without_field,omitempty"`
	LeftOut
	Progress
}

// Samples returns up to limit samples of some fields. A page may end within a batch, so its cursor may end in the number of
// that message's samples which it had.
func (s *Service) Samples(ctx context.Context, q Query, names []string, limit int) (page Samples, err error) {
	page.Items = make([]Sample, 0, limit)
	t := sampleTable{names: names}
	if t.fields, err = parseFields(names); err != nil {
		return page, err
	}
	given := 0
	if cursor, count, has := strings.Cut(q.Cursor, "."); has {
		if given, err = strconv.Atoi(count); err != nil || given < 0 || cursor == "" {
			return page, errCursor
		}
		q.Cursor = cursor
	}
	scan, err := s.openFields(ctx, &q)
	if err != nil {
		return page, err
	}
	first, bytes := scan.cursor.Offset, 0
	page.Progress, err = s.scanFields(ctx, scan, limit, func(topic string) bool {
		if scan.message.History.Offset != first {
			given = 0
		}
		hasField, left := t.read(scan)
		n := 0
		for cells := range t.rows() {
			if n++; n <= given {
				continue
			}
			if len(page.Items) == limit || bytes > maxPageBytes {
				given = n - 1
				return false
			}
			x := t.sampleOf(topic, cells)
			page.Items, bytes = append(page.Items, x), bytes+x.bytes()
		}
		given = 0
		if page.Add(left); !hasField && left.Total() == 0 && scan.cameInRange() {
			page.WithoutField++
		}
		return true
	})
	if page.Next != "" && given > 0 && scan.message != nil {
		page.Next += "." + strconv.Itoa(given)
	}
	return page, err
}

func parseFields(names []string) (fields []payload.Field, err error) {
	if len(names) == 0 || len(names) > MaxFields {
		return nil, Invalid{fmt.Errorf("field: want 1 to %d names, such as motor.rpm", MaxFields)}
	}
	for i, name := range names {
		field, err := parseField(name)
		if err != nil {
			return nil, err
		} else if slices.Contains(names[:i], name) {
			return nil, Invalid{fmt.Errorf("field %.100q: is named twice", name)}
		}
		fields = append(fields, field)
	}
	return fields, nil
}

// bytes is about the size of x as JSON.
func (x *Sample) bytes() int {
	const syntax = 50
	n := syntax + len(x.Topic) + len(x.Device)
	for _, v := range x.Values {
		n += syntax + len(v.Field) + len(v.Text)
	}
	return n
}

// sampleTable joins the readings of one message into samples.
type sampleTable struct {
	names  []string
	fields []payload.Field
	cells  []cell // by moment and origin
}

// moment is what the values of a sample have in common.
type moment struct {
	us uint64
	// inBatch tells the samples of a batch apart if no key time does.
	inBatch float64
	device  string
}

// origin tells the values of one field and moment apart: by their object, and else by their order.
type origin struct{ object, repeat int32 }

type cell struct {
	moment
	origin
	column int
	number float64
	text   string
}

// read takes the values of the message that scan visits.
func (t *sampleTable) read(scan *fieldScan) (hasField bool, left LeftOut) {
	t.cells = t.cells[:0]
	for column, readings := range scan.reader.FindEach(scan.message.Topic, scan.message.Payload, t.fields, scan.birth) {
		hasField = hasField || len(readings) > 0
		scan.noteOmitted(&left, &t.fields[column], readings)
		for i := range readings {
			r := &readings[i]
			us, isTooLate := scan.place(r)
			if isTooLate {
				left.TooLate++
			}
			if us == 0 {
				continue
			}
			c := cell{moment: moment{us, r.TimeInBatch(), r.Device()}, origin: origin{object: r.Sample}, column: column}
			c.number, c.text = r.WholeValue()
			if n := len(t.cells); n > 0 {
				if last := &t.cells[n-1]; last.column == column && last.moment == c.moment && last.object == c.object {
					c.repeat = last.repeat + 1
				}
			}
			t.cells = append(t.cells, c)
		}
	}
	slices.SortStableFunc(t.cells, func(a, b cell) int {
		return cmp.Or(cmp.Compare(a.us, b.us), cmp.Compare(a.inBatch, b.inBatch), strings.Compare(a.device, b.device), cmp.Compare(a.object, b.object), cmp.Compare(a.repeat, b.repeat))
	})
	return hasField, left
}

// rows yields the cells of each sample. The objects of one moment share a row, unless they have a field in common.
func (t *sampleTable) rows() iter.Seq[[]cell] {
	return func(yield func([]cell) bool) {
		for rest := t.cells; len(rest) > 0; {
			n := lengthOfObject(rest)
			for n < len(rest) && rest[n].moment == rest[0].moment {
				next := rest[n:][:lengthOfObject(rest[n:])]
				if slices.ContainsFunc(next, func(c cell) bool { return hasColumn(rest[:n], c.column) }) {
					break
				}
				n += len(next)
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// lengthOfObject returns how many of the first cells have one moment and origin, and each another column.
func lengthOfObject(cells []cell) (n int) {
	for n = 1; n < len(cells) && cells[n].moment == cells[0].moment && cells[n].origin == cells[0].origin && cells[n].column > cells[n-1].column; {
		n++
	}
	return n
}

func hasColumn(cells []cell, column int) bool {
	return slices.ContainsFunc(cells, func(c cell) bool { return c.column == column })
}

func (t *sampleTable) sampleOf(topic string, cells []cell) Sample {
	slices.SortFunc(cells, func(a, b cell) int { return cmp.Compare(a.column, b.column) })
	// A text may keep a whole payload in memory.
	x := Sample{Time: timeOf(cells[0].us), Topic: strings.Clone(topic), Device: strings.Clone(cells[0].device), Values: make([]SampleValue, len(cells))}
	for i, c := range cells {
		x.Values[i] = SampleValue{t.names[c.column], numberOf(c.number), strings.Clone(c.text)}
	}
	return x
}

// SampleHead returns the titles of the columns of a spreadsheet.
func SampleHead(fields []string) []string {
	head := []string{"time", "topic", "device"}
	for _, title := range FieldTitles(fields) {
		head = append(head, spreadsheet.Text(title))
	}
	return head
}

// FieldTitles returns a title for each field that no other column has. That of a bare value is "value".
func FieldTitles(fields []string) (titles []string) {
	taken := []string{"local_time", "time", "topic", "device"}
	for _, name := range fields {
		title := cmp.Or(name, "value")
		for slices.Contains(taken, title) || title != name && slices.Contains(fields, title) {
			title += "_"
		}
		titles, taken = append(titles, title), append(taken, title)
	}
	return titles
}

// cells returns the row of x below SampleHead. fields are those of its query.
func (x *Sample) cells(fields []string) []string {
	cells := append(make([]string, 0, 3+len(fields)), spreadsheet.Time(x.Time), spreadsheet.Text(x.Topic), spreadsheet.Text(x.Device))
	for _, v := range x.InColumns(fields) {
		if v.Number != nil {
			cells = append(cells, spreadsheet.Number(*v.Number, v.Text))
		} else {
			cells = append(cells, spreadsheet.Text(v.Text))
		}
	}
	return cells
}

// InColumns returns a value for each of the fields of its query. One that x lacks is empty.
func (x *Sample) InColumns(fields []string) []SampleValue {
	if len(x.Values) == len(fields) {
		return x.Values
	}
	all, rest := make([]SampleValue, len(fields)), x.Values
	for i, name := range fields {
		if len(rest) > 0 && rest[0].Field == name {
			all[i], rest = rest[0], rest[1:]
		}
	}
	return all
}

// ToCSV replaces the items of a page by lines of CSV. With a zone, each line begins with the local time.
func (page *Samples) ToCSV(fields []string, zone *time.Location) {
	head := SampleHead(fields)
	if zone != nil {
		head = slices.Insert(head, 0, spreadsheet.LocalTimeHead)
	}
	page.CSVHead, page.CSV = spreadsheet.Head(head), make([]string, len(page.Items))
	for i := range page.Items {
		x := &page.Items[i]
		if page.CSV[i] = spreadsheet.Line(x.cells(fields)); zone != nil {
			page.CSV[i] = spreadsheet.LocalTime(x.Time, zone) + "," + page.CSV[i]
		}
	}
	page.Items = []Sample{}
}
