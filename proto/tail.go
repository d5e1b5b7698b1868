package shoalpb

import "errors"

const (
	// minRecordBytes is less than any LoadRecord takes. It bounds the memory for the records of a block.
	minRecordBytes = 8
	fieldRecords   = 3
)

var errRecords = errors.New("its records are too short")

// DecodeTail is LoadTail.UnmarshalVT with a few allocations for all records, which alias data. Each record has a Message.
func DecodeTail(data []byte) (*LoadTail, error) {
	t, count := &LoadTail{}, 0
	for rest := data; len(rest) > 0; {
		number, content, next, err := cutField(rest)
		if err == nil && number == fieldRecords && content != nil {
			count++
		} else if err == nil {
			err = t.UnmarshalVT(rest[:len(rest)-len(next)])
		}
		if err != nil {
			return nil, err
		}
		rest = next
	}
	if count > len(data)/minRecordBytes {
		return nil, errRecords
	}
	records, messages := make([]LoadRecord, count), make([]Message, count)
	t.Records = make([]*LoadRecord, 0, count)
	for len(t.Records) < count {
		number, content, rest, _ := cutField(data)
		if data = rest; number != fieldRecords || content == nil {
			continue
		}
		r := &records[len(t.Records)]
		r.Message = &messages[len(t.Records)]
		if err := r.UnmarshalVTUnsafe(content); err != nil {
			return nil, err
		}
		t.Records = append(t.Records, r)
	}
	return t, nil
}
