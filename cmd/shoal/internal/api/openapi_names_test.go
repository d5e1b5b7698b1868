package api

import (
	"reflect"

	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// schemaNames has the types whose schemas have another name. Generated clients use these names, so they must stay.
var schemaNames = map[reflect.Type]string{
	reflect.TypeFor[acl.Spec]():                         "Rule",
	reflect.TypeFor[types.ConnectorDefinition]():        "DefinedConnector",
	reflect.TypeFor[types.Apply]():                      "ApplyRequest",
	reflect.TypeFor[types.Change]():                     "PlanChange",
	reflect.TypeFor[types.Remark]():                     "PlanRemark",
	reflect.TypeFor[report.Page[types.TrafficSample]](): "Traffic",
	reflect.TypeFor[report.Page[histories.Status]]():    "HistoryPage",
	reflect.TypeFor[report.Page[types.Group]]():         "UserGroupPage",
	reflect.TypeFor[connector.Draft]():                  "ConnectorDraft",
	reflect.TypeFor[connector.Handled]():                "SetAsideHandled",
	reflect.TypeFor[connector.Rewind]():                 "ConnectorRewind",
	reflect.TypeFor[connector.Selection]():              "SetAsideSelection",
	reflect.TypeFor[connector.Source]():                 "ConnectorDefinition",
	reflect.TypeFor[connector.Status]():                 "Connector",
	reflect.TypeFor[devices.Count]():                    "DeviceCount",
	reflect.TypeFor[devices.Page]():                     "DevicePage",
	reflect.TypeFor[explain.Message]():                  "Fate",
	reflect.TypeFor[health.Backlog]():                   "HealthBacklog",
	reflect.TypeFor[health.Disk]():                      "HealthDisk",
	reflect.TypeFor[health.Party]():                     "HealthParty",
	reflect.TypeFor[health.Problem]():                   "HealthProblem",
	reflect.TypeFor[health.Report]():                    "Health",
	reflect.TypeFor[histories.Change]():                 "HistoryChange",
	reflect.TypeFor[histories.Definition]():             "HistoryDefinition",
	reflect.TypeFor[histories.Interval]():               "HistoryInterval",
	reflect.TypeFor[histories.Message]():                "HistoryMessage",
	reflect.TypeFor[histories.Messages]():               "HistoryMessages",
	reflect.TypeFor[histories.Member]():                 "HistoryMember",
	reflect.TypeFor[histories.Preview]():                "HistoryPreview",
	reflect.TypeFor[histories.PreviewRow]():             "HistoryPreviewRow",
	reflect.TypeFor[definition.TopicKeys]():             "HistoryTopicKeys",
	reflect.TypeFor[histories.Removal]():                "HistoryRemoval",
	reflect.TypeFor[histories.Replay]():                 "HistoryReplay",
	reflect.TypeFor[histories.ReplayRequest]():          "HistoryReplayRequest",
	reflect.TypeFor[histories.Gap]():                    "HistoryGap",
	reflect.TypeFor[histories.Sample]():                 "HistorySample",
	reflect.TypeFor[histories.SampleValue]():            "HistorySampleValue",
	reflect.TypeFor[histories.Samples]():                "HistorySamples",
	reflect.TypeFor[histories.Source]():                 "HistorySource",
	reflect.TypeFor[histories.Stats]():                  "HistoryStats",
	reflect.TypeFor[histories.Status]():                 "History",
	reflect.TypeFor[caller]():                           "Caller",
	reflect.TypeFor[loginRequest]():                     "LoginRequest",
	reflect.TypeFor[logoutRequest]():                    "LogoutRequest",
	reflect.TypeFor[newLogin]():                         "Login",
	reflect.TypeFor[payload.Summary]():                  "MessageReadings",
	reflect.TypeFor[payload.Value]():                    "MessageReading",
	reflect.TypeFor[previewList]():                      "RetainedPreviews",
	reflect.TypeFor[previewRequest]():                   "PreviewRequest",
	reflect.TypeFor[readings.List]():                    "ReadingList",
	reflect.TypeFor[readings.Row]():                     "ReadingRow",
	reflect.TypeFor[readings.Sample]():                  "ReadingSample",
	reflect.TypeFor[readings.Window]():                  "ReadingWindow",
	reflect.TypeFor[readings.Trend]():                   "ReadingTrend",
	reflect.TypeFor[readings.Value]():                   "ReadingValue",
	reflect.TypeFor[retainedPreview]():                  "RetainedPreview",
	reflect.TypeFor[target.Notice]():                    "ConnectorNotice",
	reflect.TypeFor[topics.Counts]():                    "TopicCounts",
	reflect.TypeFor[topics.List]():                      "TopicList",
	reflect.TypeFor[topics.Message]():                   "TopicMessage",
	reflect.TypeFor[topics.Messages]():                  "TopicMessages",
	reflect.TypeFor[topics.Properties]():                "MessageProperties",
	reflect.TypeFor[topics.Row]():                       "TopicRow",
	reflect.TypeFor[types.Group]():                      "UserGroup",
}

// descriptions replace doc comments, by schema or schema.property.
var descriptions = map[string]string{
	// These pages share the comments of report.Page.
	"Traffic":               "Samples of the traffic, the oldest first. It is one page.",
	"Traffic.missing":       "Always absent.",
	"Traffic.next":          "Always absent.",
	"UserGroupPage.missing": "Always left out.",
	"HistoryPage.missing":   "Shards that were left out, because they have no leader.",
	"HistoryPage.next":      "Always absent.",

	// The library reads no comments of unexported types.
	"PreviewRequest":          "The topics whose retained payloads are wanted.",
	"PreviewRequest.topics":   "Up to 100 Topic Names.",
	"RetainedPreviews":        "The beginnings of retained payloads, in the order of the request.",
	"RetainedPreview.preview": "Up to 512 bytes. It is missing if the topic has no retained message, or one that is not text or larger than 64 KiB.",

	// The comments of these types describe their use in the broker, of which the API shows only a part.
	"Rule":            "An access rule, with the keys of a file of acl-rules. It has either allow or deny.",
	"Rule.allow":      "publish, subscribe or connect.",
	"Rule.deny":       "publish, subscribe or connect.",
	"Event":           "Something that happened to a client, or to a copy of a message. Fields that do not apply are missing.",
	"Event.time":      "When it happened, by the clock of the node.",
	"Event.node":      "Where it happened.",
	"Event.kind":      "What happened. Later versions may add kinds. append: a copy was stored in the queue of a persistent session. answer: the publisher's message was acknowledged, or reason says why not. match: the subscribers were looked up. watching: from now on, the events of the node are sent. missed: count events of the node could not be sent. silent: the node sends no events, for this reason.",
	"Event.client":    "The Client Identifier; for a copy of a message, that of the subscriber.",
	"Event.publisher": "The Client Identifier of the client that published the message.",
	"Event.address":   "The address of the client, with its port.",
	"Event.topic":     "The Topic Name of the message, or the Topic Filter of the subscription.",
	"Event.qos":       "The QoS; 0 if it is missing.",
	"Event.retain":    "The client's message has RETAIN.",
	"Event.expires":   "The client's message has a Message Expiry Interval.",
	"Event.code":      "The Reason Code of MQTT 5 for a refusal.",
	"Event.packet_id": "The Packet Identifier.",
	"Event.shard":     "The shard that did it.",
	"Event.target":    "The node to which a message was sent.",
	"Event.reason":    "Why or how it happened, in words.",
	"Event.count":     "For how many messages the event stands; 1 if it is missing.",
	"Event.first":     "When a repeated event happened first.",
}

// eventKinds are examples, because later versions may add kinds.
var eventKinds = []any{
	"connect", "will", "refuse", "disconnect", "takeover", "subscribe", "unsubscribe", "publish", "deny", "answer",
	"match", "append", "forward", "deliver", "ack", "drop", "expire", "watching", "missed", "silent",
}
