package delivery

import "github.com/shoalmq/shoal/broker/packet"

const (
	// maxServerAliases limits the Topic Aliases that the server sets for a client. Most messages to
	// one client have few topics, and each alias costs the bytes of its topic here.
	maxServerAliases = 32
	// minTopicBytes is the shortest topic that gets an alias: the alias takes three bytes of
	// properties.
	minTopicBytes = 6
	// maxTopicBytes is the longest topic that gets an alias. All aliases of a client then take 32
	// KiB at most.
	maxTopicBytes = 1 << 10
)

// givenAliases holds the Topic Aliases that the server has set for a client: at most its Topic Alias
// Maximum ([MQTT-3.1.2-26]). When all are in use, one that was not used lately gets a new
// topic.
type givenAliases struct {
	limit     int
	byTopic   map[string]uint16
	topics    []aliased // the alias is the index + 1
	clockHand int
}

type aliased struct {
	topic string
	used  bool // the alias was used since clockHand last passed it
}

// newGivenAliases returns a givenAliases for a client with this Topic Alias Maximum, nil if the client accepts
// no aliases ([MQTT-3.1.2-27]).
func newGivenAliases(maximum uint16) *givenAliases {
	if maximum == 0 {
		return nil
	}
	return &givenAliases{limit: int(min(maximum, maxServerAliases)), byTopic: make(map[string]uint16)}
}

// Apply adds an alias to a PUBLISH. If the client knows the alias, it replaces the Topic
// Name. Otherwise both are sent, and fresh is true: the caller must call Keep if it sends the
// packet.
func (a *givenAliases) Apply(p *packet.Publish) (fresh bool) {
	if len(p.Topic) < minTopicBytes || len(p.Topic) > maxTopicBytes {
		return false
	}
	p.HasAlias = true
	if alias, ok := a.byTopic[string(p.Topic)]; ok {
		a.topics[alias-1].used = true
		p.Topic, p.TopicAlias = nil, alias
		return false
	}
	if len(a.topics) < a.limit {
		p.TopicAlias = uint16(len(a.topics) + 1)
		return true
	}
	for a.topics[a.clockHand].used {
		a.topics[a.clockHand].used = false
		a.clockHand = (a.clockHand + 1) % a.limit
	}
	p.TopicAlias = uint16(a.clockHand + 1)
	return true
}

// Keep stores the alias of a PUBLISH for which Apply returned fresh. It returns by how many
// bytes the stored topics have grown.
func (a *givenAliases) Keep(p *packet.Publish) (grown int) {
	topic, i := string(p.Topic), int(p.TopicAlias)-1
	if i == len(a.topics) {
		a.topics = append(a.topics, aliased{})
	} else {
		grown = -len(a.topics[i].topic)
		delete(a.byTopic, a.topics[i].topic)
		a.clockHand = (i + 1) % a.limit
	}
	a.topics[i] = aliased{topic: topic}
	a.byTopic[topic] = p.TopicAlias
	return grown + len(topic)
}

// Bytes returns the size of the stored topics. a may be nil.
func (a *givenAliases) Bytes() (n int) {
	if a == nil {
		return 0
	}
	for _, t := range a.topics {
		n += len(t.topic)
	}
	return n
}
