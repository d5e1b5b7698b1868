package payload

import (
	"bytes"
	"iter"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

// fewFields are found faster one by one than by naming all readings.
const fewFields = 2

// FindEach yields the index of each field with what Find returns for it. It reads the payload only once, unless that could
// give other readings: the items of lists have several names, and a flaw affects what is read beside it.
func (r *Reader) FindEach(topic string, payload []byte, fields []Field, birth *Birth) iter.Seq2[int, []Reading] {
	return func(yield func(int, []Reading) bool) {
		isRead := len(fields) > fewFields && r.readForAll(topic, payload, fields, birth)
		var found []Reading
		for i := range fields {
			if !isRead {
				found = r.Find(topic, payload, &fields[i], birth)
			} else {
				found = found[:0]
				for j := range r.readings {
					if x := &r.readings[j]; x.Kind == Plain && x.Name == fields[i].name {
						found = append(found, *x)
					}
				}
			}
			if !yield(i, found) {
				return
			}
		}
	}
}

// readForAll reports whether it has read all readings of the fields, each under its field's name.
func (r *Reader) readForAll(topic string, payload []byte, fields []Field, birth *Birth) bool {
	if _, isSparkplug := sparkplug.ParseTopic(topic); isSparkplug {
		r.read(topic, payload, scope{most: maxFound})
		r.resolve(birth)
		return true
	}
	if bytes.IndexByte(payload, '[') >= 0 || slices.ContainsFunc(fields, func(f Field) bool { return !f.isPlain }) {
		return false
	}
	r.read(topic, payload, scope{most: maxFound})
	return !r.isCut && !r.namesVary && !r.hasDoubt && r.failure == ""
}
