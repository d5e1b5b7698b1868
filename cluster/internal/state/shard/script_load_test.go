package shard

import (
	"fmt"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// load loads a part of a backup, and prints how far the backup is loaded.
func (s *script) load(a *args) []string {
	l := &shoalpb.Load{Backup: a.plain[0], Source: uint32(a.number("source", 0)), Done: a.has("done"), End: a.has("end")}
	if list, ok := a.named["messages"]; ok {
		first, last, _ := strings.Cut(list, "-")
		for n := parseNumber(first); n <= parseNumber(last); n++ {
			l.Messages = append(l.Messages, &shoalpb.LoadMessage{Number: n, Message: a.message(2, "t", fmt.Sprint("m", n))})
		}
	}
	if client, list, ok := strings.Cut(a.named["queue"], ":"); ok {
		l.Queues = append(l.Queues, encodeQueue(client, a.queued(list)...))
	}
	if client, ok := a.named["session"]; ok {
		l.Sessions = append(l.Sessions, a.loadSession(client))
	}
	if client, ok := a.named["wake"]; ok {
		w := &shoalpb.LoadWake{Client: client}
		if _, ok := a.named["will"]; ok {
			w.Will = &shoalpb.Will{Message: a.message(1, "will", "will-of-"+client), DelayS: uint32(a.number("will", 0))}
		}
		l.Wakes = append(l.Wakes, w)
	}
	if topic, text, ok := strings.Cut(a.named["retain"], ":"); ok {
		l.Retained = append(l.Retained, &shoalpb.LoadRetained{Message: a.message(1, topic, text)})
	}
	if n, text, ok := strings.Cut(a.named["due"], ":"); ok {
		l.Due = append(l.Due, &shoalpb.LoadDue{Number: parseNumber(n), Message: a.message(1, "t", text)})
	}
	s.apply(&shoalpb.Proposal{Load: l})
	switch now := s.m.Loading(); {
	case now.Backup != "":
		return []string{fmt.Sprintf("loading %s, source %d, %d messages kept", now.Backup, now.Source, now.Kept)}
	case now.Loaded != "":
		return []string{"loaded " + now.Loaded}
	}
	return []string{"none"}
}

// queued are the entries of 5/1,6/2: their numbers, and those of their messages.
func (a *args) queued(text string) (list []queued) {
	for _, e := range strings.Split(text, ",") {
		seq, number, _ := strings.Cut(e, "/")
		list = append(list, queued{seq: parseNumber(seq), number: parseNumber(number), flag: 2})
	}
	return list
}

func (a *args) loadSession(client string) *shoalpb.LoadSession {
	s := &shoalpb.LoadSession{
		Client: client, ExpiryS: uint32(a.number("expiry", 60)), NextSeq: a.number("next", 1), SentHi: a.number("sent", 0),
	}
	if f, ok := a.named["subscribe"]; ok {
		s.Subscriptions = []*shoalpb.Subscription{{Filter: f, Qos: 2}}
	}
	if n := a.number("incarnation", 0); n > 0 {
		s.Connector = &shoalpb.ConnectorState{Incarnation: n, Written: 4}
	}
	if id := uint32(a.number("received", 0)); id > 0 {
		s.Received = []*shoalpb.LoadReceived{{Id: id, Hash: 1}}
	}
	return s
}
