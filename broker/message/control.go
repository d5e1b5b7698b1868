package message

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// ControlError says that a string has a character at which subscribers may close their connections: see topic.IsControl.
type ControlError struct {
	// Field is FieldTopic, or the name of another field or of a property.
	Field     string
	Character rune
}

// FieldTopic is the Topic Name.
const FieldTopic = "topic"

const controlText = " has the control character "

func (e *ControlError) Error() string {
	return fmt.Sprintf("the %s%s%U", e.Field, controlText, e.Character)
}

// IsControlReason reports whether a reason for a refusal is that of a ControlError.
func IsControlReason(reason string) bool { return strings.Contains(reason, controlText+"U+") }

// FindControl checks the strings of a message, whose properties are a Forward block. It returns nil if they are harmless.
func FindControl(name string, properties []byte) (e *ControlError) {
	if r, found := topic.FindControl(name); found {
		return &ControlError{FieldTopic, r}
	}
	if len(properties) > 0 {
		packet.EachText(properties, func(property string, text []byte) bool {
			if r, found := topic.FindControl(text); found {
				e = &ControlError{property, r}
			}
			return e == nil
		})
	}
	return e
}
