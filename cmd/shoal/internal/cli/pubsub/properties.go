package pubsub

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/broker/packet"
)

// properties are what -D adds to packets.
type properties struct {
	packets []string // the first word after each -D

	connect     packet.Connect
	disconnect  packet.Disconnect
	subscribe   packet.Subscribe
	unsubscribe packet.Unsubscribe
	publish     messageProperties
	will        messageProperties
	willDelay   uint32
}

// messageProperties are the properties of a message or a Will.
type messageProperties struct {
	packet.MessageProperties
	hasExpiry, hasAlias bool
	expiry              uint32
	alias               uint16
}

// A propertyField points to the field that takes a property's value. If isSet is not nil, it is set to true
// with the value.
type propertyField struct {
	field any
	isSet *bool
}

func (m *messageProperties) fields() map[string]propertyField {
	return map[string]propertyField{
		"payload-format-indicator": {&m.PayloadFormat, &m.HasPayloadFormat},
		"message-expiry-interval":  {&m.expiry, &m.hasExpiry},
		"content-type":             {&m.ContentType, &m.HasContentType},
		"response-topic":           {&m.ResponseTopic, nil},
		"correlation-data":         {&m.CorrelationData, nil},
		"user-property":            {&m.UserProperties, nil},
	}
}

// fields returns the properties of a packet by their names.
func (p *properties) fields(of string) (map[string]propertyField, error) {
	switch strings.ToLower(of) {
	case "connect":
		return map[string]propertyField{
			"authentication-method":        {&p.connect.AuthMethod, &p.connect.HasAuthMethod},
			"authentication-data":          {&p.connect.AuthData, nil},
			"maximum-packet-size":          {&p.connect.MaximumPacketSize, nil},
			"receive-maximum":              {&p.connect.ReceiveMaximum, nil},
			"request-problem-information":  {&p.connect.RequestProblemInfo, nil},
			"request-response-information": {&p.connect.RequestResponseInfo, nil},
			"session-expiry-interval":      {&p.connect.SessionExpiry, &p.connect.HasSessionExpiry},
			"topic-alias-maximum":          {&p.connect.TopicAliasMaximum, nil},
			"user-property":                {&p.connect.UserProperties, nil},
		}, nil
	case "publish":
		places := p.publish.fields()
		places["topic-alias"] = propertyField{&p.publish.alias, &p.publish.hasAlias}
		return places, nil
	case "will":
		places := p.will.fields()
		places["will-delay-interval"] = propertyField{&p.willDelay, nil}
		return places, nil
	case "subscribe":
		return map[string]propertyField{
			"subscription-identifier": {&p.subscribe.SubscriptionID, nil},
			"user-property":           {&p.subscribe.UserProperties, nil},
		}, nil
	case "unsubscribe":
		return map[string]propertyField{"user-property": {&p.unsubscribe.UserProperties, nil}}, nil
	case "disconnect":
		return map[string]propertyField{
			"reason-string":           {&p.disconnect.ReasonString, nil},
			"session-expiry-interval": {&p.disconnect.SessionExpiry, &p.disconnect.HasSessionExpiry},
			"user-property":           {&p.disconnect.UserProperties, nil},
		}, nil
	}
	return nil, fmt.Errorf("-D %s: want connect, publish, will, subscribe, unsubscribe or disconnect", of)
}

// parseArgs consumes the names and values that belong to each -D from the arguments, because the flag
// itself has only its first word. It returns the other arguments.
func (p *properties) parseArgs(args []string) (rest []string, err error) {
	p.connect.RequestProblemInfo = true
	for _, of := range p.packets {
		places, err := p.fields(of)
		if err != nil {
			return nil, err
		}
		if len(args) == 0 {
			return nil, fmt.Errorf("-D %s: want a property and its value, such as -D publish content-type text/plain", of)
		}
		name := args[0]
		where, ok := places[name]
		if !ok {
			return nil, fmt.Errorf("-D %s %s: want one of %s", of, name, strings.Join(slices.Sorted(maps.Keys(places)), ", "))
		}
		words := 2
		if name == "user-property" {
			words = 3
		}
		if len(args) < words {
			return nil, fmt.Errorf("-D %s %s: its value is missing (user-property has two)", of, name)
		}
		if err := where.set(args[1:words]); err != nil {
			return nil, fmt.Errorf("-D %s %s %s: %w", of, name, args[1], err)
		}
		args = args[words:]
	}
	return args, nil
}

// set writes the value in the type of its field.
func (p propertyField) set(words []string) error {
	if p.isSet != nil {
		*p.isSet = true
	}
	switch field := p.field.(type) {
	case *string:
		*field = words[0]
	case *[]byte:
		*field = []byte(words[0])
	case *[]packet.UserProperty:
		*field = append(*field, packet.UserProperty{Key: words[0], Value: words[1]})
	case *bool:
		if words[0] != "0" && words[0] != "1" {
			return errors.New("want 0 or 1")
		}
		*field = words[0] == "1"
	case *uint8:
		return setNumber(field, words[0], 8)
	case *uint16:
		return setNumber(field, words[0], 16)
	case *uint32:
		return setNumber(field, words[0], 32)
	}
	return nil
}

func setNumber[T uint8 | uint16 | uint32](field *T, word string, bits int) error {
	n, err := strconv.ParseUint(word, 10, bits)
	if err != nil {
		return fmt.Errorf("want a number from 0 to %d", uint64(1)<<bits-1)
	}
	*field = T(n)
	return nil
}

// addToWill adds the properties of the Will.
func (p *properties) addToWill(w *packet.Will) {
	w.Forward = p.will.AppendForward(nil)
	w.HasExpiry, w.MessageExpiry = p.will.hasExpiry, p.will.expiry
	if w.DelaySeconds == 0 {
		w.DelaySeconds = p.willDelay
	}
}

// addToMessage adds the properties of published messages.
func (p *properties) addToMessage(m *packet.Publish) {
	m.Forward = p.publish.AppendForward(nil)
	m.HasExpiry, m.MessageExpiry = p.publish.hasExpiry, p.publish.expiry
	m.HasAlias, m.TopicAlias = p.publish.hasAlias, p.publish.alias
}
