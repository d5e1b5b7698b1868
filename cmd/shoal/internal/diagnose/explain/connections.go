package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

// This file has what is known of clients that are not connected: their records, and failed connections.

const (
	// failureWindow is how long a failed connection is worth a mention, and maxFailuresNamed how many get one.
	failureWindow    = time.Hour
	maxFailuresNamed = 3

	lookAtDevice = "Check that the device runs, which server and port it uses, and whether it uses TLS."
)

// isRefusedDevice reports whether the last that is known of a device is a refused login.
func isRefusedDevice(d *devices.Device) bool {
	return d != nil && d.State != devices.Connected && d.LastRefused != nil && (d.LastSeen == nil || d.LastRefused.Time.After(d.LastSeen.Time))
}

// deviceText says what became of a device, in a sentence without its subject.
func (f *facts) deviceText(d *devices.Device) string {
	switch {
	case d.State == devices.Connected:
		return "is connected"
	case isRefusedDevice(d):
		return fmt.Sprintf("was refused %s: %s", f.ago(d.LastRefused.Time), d.RefusedReason)
	case d.LastSeen == nil:
		return "has no connection on record"
	case d.HasLostNode():
		return fmt.Sprintf("was last seen %s, before its node %s went down", f.ago(d.LastSeen.Time), d.Node)
	case d.EndReason != "":
		return fmt.Sprintf("was last seen %s, and its connection ended: %s", f.ago(d.LastSeen.Time), d.EndReason)
	}
	return "was last seen " + f.ago(d.LastSeen.Time)
}

// nodeLoss returns the end of the client's last connection if that has ended with its node, else nil.
func (f *facts) nodeLoss() *event.Event {
	if e := f.lastDisconnect(); e != nil && e.Reason == event.NodeWentDown {
		return e
	}
	return nil
}

// endText says why a connection has ended.
func endText(e *event.Event) string {
	if e.Reason == event.NodeWentDown {
		return fmt.Sprintf("its node %s went down", e.Node)
	}
	return e.Reason
}

// laterConnectionText warns that the last known connection may not be the last one. It is empty, or begins with a space.
func (f *facts) laterConnectionText() string {
	if len(f.Silent) == 0 || f.nodeLoss() != nil {
		return ""
	}
	return fmt.Sprintf(" Node %s did not answer, and may have had a later connection of it.", strings.Join(f.Silent, ", "))
}

// namedText describes the devices whose names are in the topic. It is empty, or begins with a space.
func (f *facts) namedText() (text string) {
	for i := range f.Named {
		d := &f.Named[i]
		who := fmt.Sprintf("User %q", d.User)
		if namesClient(f.Topic, d.Client) {
			who = fmt.Sprintf("Client %q", d.Client)
		}
		text += fmt.Sprintf(" %s, whose name is in the topic, %s.", who, f.deviceText(d))
	}
	return text
}

// checkNamedRefused applies if a user or a certificate whose name is in the topic cannot connect.
func checkNamedRefused(f *facts) *verdict {
	for level := range strings.SplitSeq(f.Topic, "/") {
		var d *devices.Device
		if i := slices.IndexFunc(f.Named, func(d devices.Device) bool { return d.Client == level || d.User == level }); i >= 0 {
			d = &f.Named[i]
		}
		if level == "" || level == f.Client {
			continue
		}
		text := f.publishedText() + " Probably the publisher cannot connect."
		if v := checkCertificate(f, level, d); v != nil {
			return &verdict{PublisherRefused, text + " " + v.text, v.todo}
		}
		if f.At.IsZero() && isRefusedDevice(d) {
			return &verdict{PublisherRefused, text + f.namedText(), refusalCause(&event.Event{Reason: d.RefusedReason}).todo}
		}
	}
	return nil
}

// isNear reports whether a failed connection is close to the time in question.
func (f *facts) isNear(e *event.Event) bool {
	return f.isRecent(e.Time, failureWindow) && (f.At.IsZero() || e.First.Before(f.At.Add(eventWindow)))
}

// recentHandshakes returns the failed handshakes near the time in question, the latest first.
func (f *facts) recentHandshakes() (list []event.Event) {
	for i := range f.Nodes {
		list = append(list, f.Nodes[i].Handshakes...)
	}
	list = slices.DeleteFunc(list, func(e event.Event) bool { return !f.isNear(&e) })
	slices.SortStableFunc(list, func(a, b event.Event) int { return byTime(b, a) })
	return list
}

// checkCertificate applies if a certificate with this Common Name was refused after the device, which may be
// nil, last got further.
func checkCertificate(f *facts, name string, d *devices.Device) *verdict {
	d = cmp.Or(d, &devices.Device{})
	subject := `client certificate: "CN=` + name
	for _, e := range f.handshakes {
		isLater := func(m *devices.Moment) bool { return m != nil && !m.Time.Before(e.Time.Truncate(time.Second)) }
		if d.State == devices.Connected || isLater(d.LastSeen) || isLater(d.LastRefused) {
			return nil
		}
		if strings.Contains(e.Reason, subject+`"`) || strings.Contains(e.Reason, subject+",") {
			return &verdict{HandshakeFailed, fmt.Sprintf("A certificate with the name %q was refused %s.", name, f.handshakeText(&e)),
				"Give the device a valid certificate, or let the listener trust its CA."}
		}
	}
	return nil
}

func (f *facts) handshakeText(e *event.Event) string {
	from := ""
	if e.Address.IsValid() {
		from = "from " + e.Address.Addr().String() + " "
	}
	return fmt.Sprintf("%s%s on node %s, %s", from, f.ago(e.Time), e.Node, e.Reason)
}

// unrelatedText lists failed connections if the client or a publisher is missing. They are no verdict,
// because nothing says whose they are.
func (f *facts) unrelatedText() string {
	end := f.publisherEnd()
	lacksPublisher := f.Topic != "" && (f.published.isNone() || end != nil && len(f.handshakes) > 0 && f.handshakes[0].Time.After(end.Time))
	lacksClient := f.Client != "" && f.Connector == nil && (f.Session == nil || f.isOffline())
	if left := f.lastDisconnect(); left != nil && len(f.handshakes) > 0 && left.Time.After(f.handshakes[0].Time) {
		lacksClient = false // it has connected since
	}
	if !lacksPublisher && !lacksClient {
		return ""
	}
	var failures []string
	for i := range f.handshakes[:min(len(f.handshakes), maxFailuresNamed)] {
		failures = append(failures, f.handshakeText(&f.handshakes[i]))
	}
	text := ""
	if len(failures) > 0 {
		text = "Some connections failed before they named their client, so it is unknown whose they were: " + strings.Join(failures, "; ") + ". "
	}
	isStranger := func(e event.Event) bool { return f.isNear(&e) && !namesClient(f.Topic, e.Client) }
	if lacksPublisher && f.published.isNone() && !slices.ContainsFunc(f.Named, func(d devices.Device) bool { return isRefusedDevice(&d) }) &&
		slices.ContainsFunc(f.Nodes, func(n Node) bool { return slices.ContainsFunc(n.Refused, isStranger) }) {
		text += "Other clients were refused lately, but nothing ties them to this topic. "
	}
	if text == "" {
		return ""
	}
	return text + "`shoal client ended` lists them."
}
