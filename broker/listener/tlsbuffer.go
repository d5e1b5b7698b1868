package listener

import (
	"bytes"
	"crypto/tls"
	"reflect"
)

// crypto/tls reads records into a bytes.Buffer that never shrinks, and offers no way to free it. The buffer must hold a
// whole record, and a server cannot ask for smaller ones. So however its reads are cut, a client that has once sent a
// full record keeps more than 16 KiB, twice as much as all the rest of its connection. Therefore this file reaches
// into a private field. It only replaces an empty buffer by another empty one, and never reuses the memory.
//
// If a release of Go changes the field, nothing is freed, and TestLargeRecordsAreForgotten fails.

// inputBufferOf returns the buffer into which c reads records, nil if it is not found.
func inputBufferOf(c *tls.Conn) *bytes.Buffer {
	field := reflect.ValueOf(c).Elem().FieldByName("rawInput")
	if !field.IsValid() || field.Type() != reflect.TypeFor[bytes.Buffer]() {
		return nil
	}
	return (*bytes.Buffer)(field.Addr().UnsafePointer())
}

// Shrink frees the buffer that large TLS records have left, and reports whether it has. Package transport calls it
// while no Read is in progress.
func (c *conn) Shrink() bool {
	if c.records == nil {
		return false
	}
	b := c.records.input
	if b == nil || b.Cap() <= maxIdleRecordBytes || b.Len() > 0 {
		return false
	}
	*b = bytes.Buffer{}
	return true
}
