package explain

import (
	"time"
)

// Explanation is the answer for a client, a topic, or both.
type Explanation struct {
	Client string `json:"client"`
	Topic  string `json:"topic"`
	// Reason is the verdict for programs, Verdict the same in words. Todo says what to do.
	Reason  Reason `json:"reason"`
	Verdict string `json:"verdict"`
	Todo    string `json:"todo,omitempty"`
	// Steps follow the way of a message to the client.
	Steps []Step `json:"steps"`
	// Messages are what the nodes remember of this topic and client, the latest first.
	Messages []Message `json:"messages"`
}

// Step describes one stage of a message's way to the client.
type Step struct {
	// About is the name of the stage: session or connector, subscriptions, rules, route, queue, publishers, retained,
	// activity, subscribers, connections.
	About string `json:"about"`
	Text  string `json:"text"`
}

// Message is the fate of one message, or of several with the same fate.
type Message struct {
	// Time is when it happened; for several messages, when it happened to the last one. It is missing
	// for messages that wait.
	Time  *time.Time `json:"time,omitempty"`
	Node  string     `json:"node,omitempty"`
	Count uint64     `json:"count"`
	// Fate is waiting, in flight, acknowledged, dropped, expired or refused.
	Fate string `json:"fate"`
	// Why is the reason, in words.
	Why string `json:"why,omitempty"`
	// Publisher is the client that published it, if it is known.
	Publisher string `json:"publisher,omitempty"`
}

// maxMessages is how many fates an Explanation has at most.
const maxMessages = 10

// Explain finds the reason why the client got no message of the topic.
func Explain(in *Facts) *Explanation {
	f := newFacts(in)
	x := &Explanation{Client: f.Client, Topic: f.Topic, Steps: []Step{}, Messages: f.messages()}
	stages, checks := f.tables()
	for _, s := range stages {
		if text := s.text(f); text != "" {
			x.Steps = append(x.Steps, Step{s.about, text})
		}
	}
	for _, c := range checks {
		if v := c(f); v != nil {
			x.Reason, x.Verdict, x.Todo = v.reason, v.text, v.todo
			break
		}
	}
	return x
}

// tables returns the steps and the causes for the kind of question.
func (f *facts) tables() ([]step, []func(*facts) *verdict) {
	switch {
	case f.Client == "":
		return topicSteps, topicCauses
	case f.Topic == "" && f.Connector != nil:
		return clientSteps, connectorAloneCauses
	case f.Topic == "":
		return clientSteps, clientCauses
	case f.Connector != nil:
		return steps, connectorCauses
	}
	return steps, causes
}
