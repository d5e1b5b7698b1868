package health

import (
	"fmt"
	"strconv"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file puts into words why a client is held back. Health, explain, top and client show all use these texts.

const (
	// Gateways is the group with a high rate that shoal init writes.
	Gateways = "gateways"
	// presentSeconds is how long a client counts as held back after its last wait.
	presentSeconds = 10
)

// Delay says that a client has had to wait in the last minute, or that a limit has refused a message of it.
type Delay struct {
	// Client is cut if it is long.
	Client string `json:"client"`
	User   string `json:"user,omitempty"`
	Node   string `json:"node"`
	// Cause: rate_limit, backpressure, queue_full, retained_limit or refused. For a single client also disk, memory, no_majority, back_end,
	// receive_maximum, requests or slow_reader. Later versions add more.
	Cause string `json:"cause"`
	// Limit names what holds it back, in a few words.
	Limit string `json:"limit"`
	// Seconds is how long it has waited in the last minute; 0 if that is not measured.
	Seconds float64 `json:"seconds"`
	// AgoSeconds: seconds since the last wait; 0 while it waits.
	AgoSeconds float64 `json:"ago_seconds"`
	// Action is what to do.
	Action string `json:"action"`
}

// IsPresent reports whether the client waits now, or did a moment ago.
func (d *Delay) IsPresent() bool { return d.AgoSeconds < presentSeconds }

// IsRefusal reports whether a message was refused, and not delayed.
func (d *Delay) IsRefusal() bool { return d.Cause == string(broker.DelayRefused) }

// Text returns what happens to the client, to follow its name.
func (d *Delay) Text() string {
	switch {
	case d.IsRefusal():
		return fmt.Sprintf("had a message refused %.0f s ago: %s", d.AgoSeconds, d.Limit)
	case !d.IsPresent():
		return fmt.Sprintf("was held back by %s, until %.0f s ago", d.Limit, d.AgoSeconds)
	case d.Seconds >= 1:
		return fmt.Sprintf("is held back by %s, and has waited for %.0f s of the last minute", d.Limit, d.Seconds)
	}
	return "is held back by " + d.Limit
}

// DescribeDelay converts a delay at a node that has these limits.
func DescribeDelay(d *broker.Delay, node string, limits *admission.Config) Delay {
	limit, action := delayWords(d, limits)
	return Delay{
		Client: d.Client, User: d.User, Node: node, Cause: string(d.Cause), Limit: limit, Action: action,
		Seconds: d.Lately.Round(time.Millisecond).Seconds(), AgoSeconds: d.Ago.Round(time.Millisecond).Seconds(),
	}
}

func delayWords(d *broker.Delay, limits *admission.Config) (limit, action string) {
	const findSlow = "If this lasts, `shoal cluster status` names the slow node or shard."
	switch d.Cause {
	case broker.DelayRate:
		return rateText(d), rateAction(d, limits)
	case broker.DelayBackpressure:
		if d.Detail == "" {
			return "backpressure from a congested link between nodes", "Publish less, or check the network and the CPUs of the nodes (`shoal top`)."
		}
		return fmt.Sprintf("backpressure: the cluster cannot deliver to %q as fast as it publishes", d.Detail),
			"Add CPUs or nodes, or divide that subscriber's work with a Shared Subscription."
	case broker.DelayBlocked:
		return fmt.Sprintf("the full queue of %q", d.Detail), "Let that subscriber read, raise the limit that `shoal health` names, or delete its session."
	case broker.DelayRetained:
		return "the limit for retained messages", "Delete retained messages, or raise the limit that `shoal health` names."
	case broker.DelayRefused:
		return d.Detail, "`shoal health` names the limit, and what fills it."
	case broker.DelayDisk:
		return "a lack of disk space (min-free-bytes)", "Add disk space, or let clients take their queued messages: `shoal top` shows the longest queues."
	case broker.DelayMemory:
		return "its node's lack of memory (memory-limit)", "Raise memory-limit, or add nodes. `shoal top` shows what fills the memory."
	case broker.DelayCluster:
		return "its node's lack of contact with the majority", "`shoal health` and `shoal cluster members` show which nodes are down or cut off."
	case broker.DelayBackEnd:
		return "your HTTP back end, which has not answered about its topic yet", "Make the back end faster, or let nodes cache its answers for longer."
	case broker.DelayUnacked:
		return "the limit on its unacknowledged publishes (receive-maximum, or their size)",
			"It publishes faster than the cluster stores, or does not complete QoS 2 with PUBREL. " + findSlow
	case broker.DelayRequests:
		return "the limit on its unanswered subscriptions and retained messages", findSlow
	case broker.DelayOutput:
		return "its own reading: it does not take what the node has sent", "Make the client or its network faster, or let it subscribe to less."
	}
	return string(d.Cause), "See `shoal health`."
}

// rateText names the setting, its value, and who shares it.
func rateText(d *broker.Delay) string {
	amount := strconv.FormatFloat(d.Rate.PerSecond, 'f', -1, 64)
	if d.Rate.Key == admission.KeyPublishBytesRate {
		amount = value.SizeText(int64(d.Rate.PerSecond))
	}
	text := d.Rate.Key + ": " + amount
	switch d.Rate.Scope {
	case admission.PerUser:
		return fmt.Sprintf("%s for all clients of user %q on a node", text, d.User)
	case admission.PerTenant:
		return text + " for all clients of its tenant"
	case admission.PerListener:
		return fmt.Sprintf("%s for all clients of listener %s", text, d.Listener)
	}
	return text + " for each client"
}

func rateAction(d *broker.Delay, limits *admission.Config) string {
	const reconnect = " Then let it reconnect (`shoal client kick`): a connection keeps the limits with which it began."
	r := d.Rate
	section := fmt.Sprintf("limits.client, or the limits of listener %s,", d.Listener)
	switch {
	case r.Scope == admission.PerTenant:
		return fmt.Sprintf("Let the tenant's clients send less, or raise its %s.", r.Key)
	case r.Scope == admission.PerListener:
		return fmt.Sprintf("Let the clients send less, or raise %s in the limits of listener %s, and restart one node at a time.", r.Key, d.Listener)
	case r.Group != "":
		section = "limits.groups." + r.Group
	case r.OfUser:
		section = "limits.users." + d.User
	}
	if r.OfUser && r.Scope == admission.PerClient {
		section += ".client"
	}
	if r.IsStored {
		return fmt.Sprintf("Let it send less, or raise %s under %s in the cluster's definitions, and run `shoal apply`.", r.Key, section)
	}
	raise := fmt.Sprintf("raise %s under %s on all nodes, and reload them.", r.Key, section)
	if r.Group != "" && r.Scope == admission.PerUser && allowsMore(limits.Groups[Gateways], r) && r.Group != Gateways {
		return fmt.Sprintf("Let it send less, or move its user to the group %s, which may send more: `shoal user set USER --add-group %[1]s --remove-group %s`. Or %s",
			Gateways, r.Group, raise) + reconnect
	}
	return "Let it send less, or " + raise + reconnect
}

// allowsMore reports whether a group exists, and has a higher limit than r or none.
func allowsMore(group *admission.UserLimits, r admission.Rate) bool {
	if group == nil {
		return false
	}
	limit := group.PublishRate
	if r.Key == admission.KeyPublishBytesRate {
		limit = group.PublishBytesRate
	}
	return limit == 0 || limit > r.PerSecond
}
