package explain

import (
	"time"
)

// Explanation says why a client got no messages of a topic.
type Explanation struct {
	Client string `json:"client"`
	Topic  string `json:"topic"`
	// Reason is a machine-readable cause. docs/api.md lists the values; there may be new ones.
	Reason Reason `json:"reason"`
	// Verdict is the cause in words.
	Verdict string `json:"verdict"`
	// Todo is what to do.
	Todo string `json:"todo,omitempty"`
	// Steps are the findings for each stage of delivery.
	Steps []Step `json:"steps"`
	// Messages: what happened to the topic's messages for the client, the latest first.
	Messages []Message `json:"messages"`
}

// Step is one stage of delivery.
type Step struct {
	// About is the name of the stage.
	About string `json:"about" jsonschema:"enum=session,enum=connector,enum=subscriptions,enum=rules,enum=route,enum=queue,enum=publishers,enum=retained,enum=activity,enum=subscribers,enum=connections,enum=delays"`
	Text  string `json:"text"`
}

// Message is what happened to a message, or to several with the same outcome.
type Message struct {
	// Time is when it happened to the last of them. It is missing for messages that wait.
	Time  *time.Time `json:"time,omitempty"`
	Node  string     `json:"node,omitempty"`
	Count uint64     `json:"count"`
	Fate  string     `json:"fate" jsonschema:"enum=waiting,enum=in flight,enum=acknowledged,enum=dropped,enum=expired,enum=refused"`
	// Why is the reason, in words.
	Why string `json:"why,omitempty"`
	// Publisher is the client that published it.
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
			x.Steps = append(x.Steps, Step{s.about, f.fitCommands(text)})
		}
	}
	for _, c := range checks {
		if v := c(f); v != nil {
			x.Reason, x.Verdict, x.Todo = v.reason, v.text, f.fitCommands(v.todo)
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
