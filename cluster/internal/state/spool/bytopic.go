package spool

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"sort"
	"strings"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// The files of a history have their records sorted by topic and offset, so that reading one topic takes one page of
// each. A page is a block to package storage, and its range counts records in that order.
//
//	first page   the number of pages; for each, its number of records and the start of its first topic; one entry
//	other pages  entries
//	entry        its offset less that of the part, and the record
//
// Numbers and lengths are varints. In memory, blocks stay in the order of arrival.

const (
	// A part has about partPages pages, so one topic costs about that fraction of it. Smaller pages than
	// minPageBytes compress badly.
	partPages    = 128
	minPageBytes = 8 << 10
	// keyBytes of a topic are in the index. Topics that differ only later are found by reading more pages.
	keyBytes = 128
)

// ErrPage is the error for a file whose checksums are right, but whose pages contradict the manifest.
var ErrPage = errors.New("malformed page")

// Entry is an encoded record. Data is read only, and Topic refers to it.
type Entry struct {
	Offset, WallUs uint64
	Topic          string
	Data           []byte
}

// Entries visits the messages of b from an offset on, without decoding them. It ends at a malformed record.
func (b Block) Entries(from uint64, yield func(Entry) bool) {
	b.records(from, func(e Entry) bool { return e.Topic == "" || yield(e) })
}

// records is Entries with the tombstones.
func (b Block) records(from uint64, yield func(Entry) bool) {
	_, data, skipped := Split(b.Data, int(from-min(from, b.From)), len(b.Data))
	var d Decoder
	for offset := b.From + uint64(skipped); len(data) > 0; offset++ {
		e, ok := d.peek(data, offset)
		if !ok || !yield(e) {
			return
		}
		data = data[len(e.Data):]
	}
}

// peek returns the first record of data. A message begins with its topic.
func (d *Decoder) peek(data []byte, offset uint64) (Entry, bool) {
	var r Record
	message, rest, ok := d.decodeHead(data, &r)
	e := Entry{Offset: offset, WallUs: r.WallUs, Data: data[:len(data)-len(rest)]}
	if number, _, n := protowire.ConsumeTag(message); number == 1 && n > 0 {
		name, _ := protowire.ConsumeBytes(message[n:])
		e.Topic = unsafe.String(unsafe.SliceData(name), len(name))
	}
	return e, ok
}

// PeekContent returns the publisher and the payload of a record, which refer to data. Both are empty for a malformed one.
func PeekContent(data []byte) (publisher string, payload []byte) {
	var r Record
	var m shoalpb.Message
	var d Decoder
	if message, _, ok := d.decodeHead(data, &r); !ok || m.UnmarshalVTUnsafe(message) != nil {
		return "", nil
	}
	return m.Publisher, m.Payload
}

func keyOf(name string) string { return name[:min(len(name), keyBytes)] }

// sortByTopic returns the pages for the blocks of a part.
func sortByTopic(p *Part, blocks []Block) []Block {
	entries := make([]Entry, 0, p.To-p.From)
	for _, b := range blocks {
		b.records(b.From, func(e Entry) bool {
			entries = append(entries, e)
			return true
		})
	}
	slices.SortFunc(entries, func(a, b Entry) int {
		if c := strings.Compare(a.Topic, b.Topic); c != 0 {
			return c
		}
		return cmp.Compare(a.Offset, b.Offset)
	})
	pageBytes := int(max(p.Bytes/partPages, minPageBytes))
	data := make([]byte, 0, int(p.Bytes)+len(entries)*protowire.SizeVarint(p.To-p.From))
	var pages []Block
	var index []byte
	for first, start, i := 0, 0, 0; i < len(entries); i++ {
		data = append(binary.AppendUvarint(data, entries[i].Offset-p.From), entries[i].Data...)
		if i == 0 || i == len(entries)-1 || len(data)-start >= pageBytes {
			pages = append(pages, Block{p.From + uint64(first), p.From + uint64(i+1), data[start:]})
			index = protowire.AppendString(binary.AppendUvarint(index, uint64(i+1-first)), keyOf(entries[first].Topic))
			first, start = i+1, len(data)
		}
	}
	pages[0].Data = slices.Concat(binary.AppendUvarint(nil, uint64(len(pages))), index, pages[0].Data)
	return pages
}

// Topics are the Topic Names that begin with Prefix, or with Exact that one alone. The zero value is all topics.
type Topics struct {
	Prefix string
	Exact  bool
}

// TopicsOf returns the narrowest Topics that include all matches of Topic Filters; all if there is no filter.
func TopicsOf(filters []string) (t Topics) {
	for i, filter := range filters {
		one := Topics{filter, true}
		if end := strings.IndexAny(filter, "+#"); end >= 0 {
			one = Topics{Prefix: filter[:end]}
			if filter[end] == '#' { // it also matches the level above
				one.Prefix = strings.TrimSuffix(one.Prefix, "/")
			}
		}
		if i == 0 || one == t {
			t = one
			continue
		}
		common := 0
		for common < min(len(t.Prefix), len(one.Prefix)) && t.Prefix[common] == one.Prefix[common] {
			common++
		}
		t = Topics{Prefix: t.Prefix[:common]}
	}
	return t
}

func (t Topics) has(name string) bool {
	return name != "" && (name == t.Prefix || !t.Exact && strings.HasPrefix(name, t.Prefix))
}

// isBefore reports whether all of t comes before the topics that begin with key.
func (t Topics) isBefore(key string) bool {
	own := keyOf(t.Prefix)
	return key > own && (t.Exact || !strings.HasPrefix(key, own))
}

// ReadByTopic returns the messages of some topics from the file of p, ascending by offset. read returns the blocks
// that overlap from <= n < to. bytes is the size of those that were needed.
func ReadByTopic(p *Part, t Topics, read func(from, to uint64) ([]Block, error)) (entries []Entry, bytes int, err error) {
	pages, err := read(p.From, p.From+1)
	if err != nil {
		return nil, 0, err
	}
	starts, keys, rest, ok := parseIndex(p, pages)
	if !ok {
		return nil, 0, ErrPage
	}
	bytes, pages[0].Data = len(pages[0].Data)-len(rest), rest
	// The page before the first one with such a key may end with these topics.
	first := max(sort.SearchStrings(keys, keyOf(t.Prefix))-1, 1)
	if end := sort.Search(len(keys), func(i int) bool { return t.isBefore(keys[i]) }); first < end {
		more, err := read(starts[first], starts[end])
		if pages = append(pages, more...); err != nil {
			return nil, 0, err
		}
	}
	if t == (Topics{}) {
		entries = make([]Entry, 0, p.To-p.From)
	}
	var d Decoder
	for _, page := range pages {
		bytes += len(page.Data)
		for data := page.Data; len(data) > 0; {
			place, n := binary.Uvarint(data)
			e, ok := d.peek(data[max(n, 0):], p.From+place)
			if !ok || n <= 0 || place >= p.To-p.From {
				return nil, 0, ErrPage
			}
			if data = data[n+len(e.Data):]; t.has(e.Topic) {
				entries = append(entries, e)
			}
		}
	}
	if err = sortByOffset(p, entries); err == nil && p.IsRestored() {
		err = p.convertEntries(entries)
	}
	return entries, bytes, err
}

// parseIndex returns where the pages begin and the last one ends, their keys, and the rest of the first page.
func parseIndex(p *Part, pages []Block) (starts []uint64, keys []string, rest []byte, ok bool) {
	if len(pages) != 1 {
		return nil, nil, nil, false
	}
	count, n := binary.Uvarint(pages[0].Data)
	if rest = pages[0].Data[max(n, 0):]; n <= 0 || count > uint64(len(rest)) {
		return nil, nil, nil, false
	}
	starts, keys = append(make([]uint64, 0, count+1), p.From), make([]string, count)
	for i := range keys {
		records, n := binary.Uvarint(rest)
		key, m := protowire.ConsumeBytes(rest[max(n, 0):])
		if n <= 0 || m < 0 || records == 0 || records > p.To-starts[i] {
			return nil, nil, nil, false
		}
		starts, keys[i], rest = append(starts, starts[i]+records), unsafe.String(unsafe.SliceData(key), len(key)), rest[n+m:]
	}
	return starts, keys, rest, starts[count] == p.To
}

// sortByOffset sorts entries of p. If they are all, each can go straight to its place.
func sortByOffset(p *Part, entries []Entry) error {
	if uint64(len(entries)) != p.To-p.From {
		slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Offset, b.Offset) })
		return nil
	}
	for i := range entries {
		for place := int(entries[i].Offset - p.From); place != i; place = int(entries[i].Offset - p.From) {
			if entries[place].Offset == entries[i].Offset {
				return ErrPage
			}
			entries[i], entries[place] = entries[place], entries[i]
		}
	}
	return nil
}
