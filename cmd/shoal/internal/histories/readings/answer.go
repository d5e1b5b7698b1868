package readings

import "time"

// List has the latest readings of topics.
type List struct {
	Items []Row `json:"items"`
	// More is the number of rows beyond the limit.
	More int `json:"more"`
	// Next is the cursor of the next page, if more is not 0 and the order is topic.
	Next string `json:"next,omitempty"`
	// Topics is how many match, whatever only says.
	Topics int `json:"topics"`
	// Stale is how many of these are stale.
	Stale int `json:"stale"`
	// Outside is how many of these have a value outside the limits.
	Outside int `json:"outside"`
	// Unchecked is how many of these have a limit that cannot be checked, or may be stale because they are still being read.
	Unchecked int `json:"unchecked"`
	// Unmatched are the fields with limits that none of these topics has.
	Unmatched []string `json:"unmatched,omitempty"`
	// Skipped is how many of these topics have none of the fields with limits, so that no limit applies to them.
	Skipped int `json:"skipped,omitempty"`
	// Similar has up to 5 fields without limits, such as data.temp, that end in the name of a field with limits which their topic lacks or no longer sends.
	Similar []string `json:"similar,omitempty"`
	// Histories are those that can have a topic of the filter.
	Histories []string `json:"histories"`
	// SearchingBefore: older messages have not been read yet, so topics and fields that stopped before this time may be missing.
	// Further requests go on reading.
	SearchingBefore time.Time `json:"searching_before,omitzero"`
	// AsOf is present if so many messages arrive that those since this time have not been read yet. searching_before is then
	// present too. It is at most 4 seconds ago, and never there with monitor.
	AsOf time.Time `json:"as_of,omitzero"`
	// CheckedSince is present if retention has cut the window short. Samples up to this time may not have been checked.
	CheckedSince time.Time `json:"checked_since,omitzero"`
	// Full means that topics of the filter may be missing, because the memory for them is used up.
	Full bool `json:"full,omitempty"`
	// FullAt is how the missing topics begin that were dropped last, which shows who floods the history.
	FullAt string `json:"full_at,omitempty"`
	// Problems say which histories are missing or disagree, and why.
	Problems []string `json:"problems,omitempty"`
}

// IsComplete reports whether nothing can be missing from the histories' topics and fields, apart from what rows say.
func (l *List) IsComplete() bool {
	return l.SearchingBefore.IsZero() && !l.Full && len(l.Problems) == 0
}

// Answer is the List of one history.
type Answer struct {
	List
	// KnowsUnfit is always true: a node of 0.9.0 distrusts an answer without it.
	KnowsUnfit bool
}

// Row has the latest readings of a topic.
type Row struct {
	// Topic: for Sparkplug B, that of NDATA or DDATA, which also has the values of the birth. With group_level, the first levels of the row's topics.
	Topic string `json:"topic"`
	// Device is present if the history's key device finds one. The row is then named TOPIC#DEVICE.
	Device  string `json:"device,omitempty"`
	History string `json:"history"`
	// Time is when the history stored the last message.
	Time       time.Time `json:"time"`
	AgeSeconds uint64    `json:"age_seconds"`
	// Publisher is the Client Identifier of the last message.
	Publisher string `json:"publisher,omitempty"`
	// Description is that of the publisher's user, if it is one of the cluster.
	//
	// The HTTP API sets it.
	Description string `json:"description,omitempty"`
	// Stale: the last message is older than silent_for, or the row is offline.
	Stale bool `json:"stale,omitempty"`
	// Offline: a death of Sparkplug B, or a new birth of the device's edge node, has followed the last message.
	Offline bool `json:"offline,omitempty"`
	// Reading: later messages are still being read, so time may not be that of the last one.
	Reading bool `json:"reading,omitempty"`
	// Values: the fields of all its messages in the history, or those that were asked for. Fields with limits are among them.
	Values []Value `json:"values"`
	// Cut: it has fields for which there was no room.
	Cut bool `json:"cut,omitempty"`
}

// Value is the latest value of a field.
type Value struct {
	// Field is a name as for the statistics of a history. It is empty if the payload is one value.
	Field string `json:"field"`
	// Topic is the one that has the field. It is present with group_level, and so are time and age_seconds.
	Topic string `json:"topic,omitempty"`
	// TopicField is the name of the field in that topic.
	TopicField string `json:"topic_field,omitempty"`
	// Number is missing for a text, and if the latest value is unknown. true counts as 1.
	Number *float64 `json:"number,omitempty"`
	// Text has up to 64 bytes of the value, unless that is a bare number. If it is unknown, it says why.
	Text string `json:"text,omitempty"`
	// Unknown is why the latest value is not known. Only with moved there may be a number, that of the item now at the position, and with ambiguous one that is outside.
	Unknown Unknown `json:"unknown,omitempty" jsonschema:"enum=reading,enum=unreadable,enum=replaced,enum=empty,enum=left_out,enum=expired,enum=no_birth,enum=moved,enum=ambiguous,enum=too_late,enum=missing"`
	// Doubt is why the number may not be the present value of one sensor. With limits it is unchecked, unless it is outside, or a window answers the doubt.
	Doubt Doubt `json:"doubt,omitempty" jsonschema:"enum=devices,enum=order,enum=units,enum=clock,enum=list,enum=time,enum=renamed"`
	// Advice explains a doubt or a field that is missing, and names what ends that.
	Advice string `json:"advice,omitempty"`
	// Rivals are other numbers that may be the present one. If one of them is outside the limits, there is doubt.
	Rivals *Rivals `json:"rivals,omitempty"`
	// SampleTime is present if the history's key time finds one. max_age goes by it.
	SampleTime time.Time `json:"sample_time,omitzero"`
	// Time is when the history stored the value. It is present if the last message lacks the field.
	Time time.Time `json:"time,omitzero"`
	// AgeSeconds is present if the last message lacks the field.
	AgeSeconds *uint64 `json:"age_seconds,omitempty"`
	// Window is present if the query has one, and the field has limits.
	Window *Window `json:"window,omitempty"`
	// Repeat: the field is a position in a batch, such as 0.temp. The name without the position has all samples.
	Repeat bool `json:"repeat,omitempty"`
	// Outside: the number is outside the limits, or a sample in the window is.
	Outside bool `json:"outside,omitempty"`
	// TooOld: the field has limits, and its number is older than max_age.
	TooOld bool `json:"too_old,omitempty"`
	// Unchecked: the field has limits, but no number to which they apply, or its window has a gap.
	Unchecked bool   `json:"unchecked,omitempty"`
	Trend     *Trend `json:"trend,omitempty"`
}

// Rivals has the lowest and the highest of the samples that came after the newest one, or the last number of a device
// that has just been replaced. With a window, they are also of the numbers that a doubt is about. If the value is unknown, they are of the numbers in the topics of its row that have the field.
type Rivals struct {
	Min float64 `json:"min"`
	Max float64 `json:"max"`
}

// Window sums up the latest value of a field, and all its samples that have arrived in the window.
type Window struct {
	// Min is missing if none is a number, and so is max.
	Min *Sample `json:"min,omitempty"`
	Max *Sample `json:"max,omitempty"`
	// Worst is the one of these that is furthest outside the limits, if one is.
	Worst *Sample `json:"worst,omitempty"`
	// Gap is why some samples cannot be checked.
	Gap Gap `json:"gap,omitempty" jsonschema:"enum=reading,enum=no_number,enum=unreadable,enum=no_birth,enum=left_out"`
}

// Sample is a number of a field.
type Sample struct {
	Number float64 `json:"number"`
	// Time is its own, if the history's key time finds one. Otherwise it is when the history stored it.
	Time time.Time `json:"time"`
}

// Gap is why some samples in a window cannot be checked.
type Gap string

const (
	// WindowReading ends by itself.
	WindowReading Gap = "reading"
	// WindowNoNumber means that a sample was a text or null, or had a bad quality.
	WindowNoNumber Gap = "no_number"
	// WindowUnreadable means that a payload could not be read.
	WindowUnreadable Gap = "unreadable"
	// WindowNoBirth means that the name of an alias of Sparkplug B is not known.
	WindowNoBirth Gap = "no_birth"
	// WindowLeftOut means that the memory for windows was used up.
	WindowLeftOut Gap = "left_out"
)

// Unknown is why the latest value of a field is not known.
type Unknown string

const (
	// StillReading ends by itself.
	StillReading Unknown = "reading"
	// Unreadable means that a later payload could not be read.
	Unreadable Unknown = "unreadable"
	// Replaced means that a later message has another shape there, or is a birth without it.
	Replaced Unknown = "replaced"
	// Empty means that a later message has no payload, like one that deletes a retained message.
	Empty Unknown = "empty"
	// LeftOut means that it may be one of the fields for which there was no room.
	LeftOut Unknown = "left_out"
	// Expired means that its last message has left the history.
	Expired Unknown = "expired"
	// NoBirth means that it may be an alias of Sparkplug B whose birth the history lacks.
	NoBirth Unknown = "no_birth"
	// Moved means that its name has meant different things, such as a position that has had different items.
	Moved Unknown = "moved"
	// Ambiguous means that two topics of a row have a field of this name.
	Ambiguous Unknown = "ambiguous"
	// TooLate means that all its samples have come more than payload.MaxLateness after their times.
	TooLate Unknown = "too_late"
	// Missing means that the field has limits, and the row lacks it but seems to have the reading under another name.
	Missing Unknown = "missing"
)

var unknownTexts = map[Unknown]string{
	StillReading: "(still reading)", Unreadable: "(unreadable payload)", Replaced: "(no single value)", LeftOut: "(left out)",
	Expired: "(no longer kept)", NoBirth: "(no birth)", Moved: "(position changes)", Ambiguous: "(in two topics)",
	TooLate: "(came too late)", Missing: "(missing)", Empty: "(empty message)",
}

func (u Unknown) text() string { return unknownTexts[u] }

// Trend has samples of a number, for a small chart. It may miss peaks.
type Trend struct {
	// Seconds is the time from the first sample to the last one.
	Seconds uint64  `json:"seconds"`
	Min     float64 `json:"min"`
	Max     float64 `json:"max"`
	// Heights has a byte for each sample, the oldest first: 0 for min and 255 for max.
	Heights []byte `json:"heights_base64"`
	// Breaks has the places of the samples that follow a silence, or a sample that was no number. No line leads to them.
	Breaks []int `json:"breaks,omitempty"`
}
