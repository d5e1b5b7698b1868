package stream

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// CheckKnown returns an error if m, or a message inside it, contains a field that this
// build does not know. A group that meets such a field stops, because it must not apply
// only a part of a committed entry.
func CheckKnown(m proto.Message) error {
	if name := shoalpb.FindUnknown(m); name != "" {
		return fmt.Errorf("%s holds a field of a newer build", name)
	}
	return nil
}
