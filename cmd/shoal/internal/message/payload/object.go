package payload

import (
	"cmp"
	"slices"
	"strings"
)

// objectWalk is an object that is being read.
type objectWalk struct {
	name  string
	node  node
	depth int
	context
	// item is nil unless the object is an item with a key.
	item *item

	// The rest is what its members have said so far.
	quality doubt
	// ownUs is the time in its first member such as ts, or 0.
	ownUs uint64
	// hasQuality leaves out a status of the whole payload, which may be that of a machine.
	hasQuality, hasStatus, hasStatusCode bool
	// hasContent: a member may be something that was measured. hasValue: a member such as v.
	hasContent, hasValue bool
	// hasTag: the value of a payload that is one item has been read.
	hasTag    bool
	isDataSet bool
}

// walkObject gets it if the object is an item with a key.
func (r *Reader) walkObject(name string, n node, depth int, c context, it *item) {
	o := objectWalk{name: name, node: n, depth: depth, context: c, item: it}
	m, first := r.members(n), len(r.readings)
	for r.failure != tooManyText {
		key, value, ok := m.next()
		if !ok {
			break
		}
		r.walkMember(&o, key, value)
	}
	r.steps += len(r.readings) - first
	if o.quality != noDoubt {
		o.quality.spoil(r.readings[first:])
		r.hasDoubt = true
	}
	if o.ownUs != 0 {
		r.giveTime(r.readings[first:], o.ownUs)
	}
	if r.wanted == nil {
		r.addLackingValue(&o)
	}
	if m.isBroken {
		r.failure = brokenText
	}
}

func (r *Reader) walkMember(o *objectWalk, key string, value node) {
	inner, from := o.context, len(r.readings)
	if inner.role = roleOf(key); inner.role != valueRole {
		inner.base = 0
	}
	r.noteRole(o, inner.role, key, value)
	isKey := o.item != nil && o.item.isKeyedBy(key)
	if !o.hasContent && !isKey {
		o.hasContent = value.isContainer() && inner.role != qualityRole || inner.role.isContent()
	}
	hasKeys := !r.keys.isEmpty()
	if hasKeys {
		r.path = append(r.path, key)
	}
	r.walkValue(o, key, value, inner, isKey)
	if hasKeys {
		r.path = r.path[:len(r.path)-1]
	}
	for i := from; value.isContainer() && i < len(r.readings); i++ {
		r.readings[i].role = inner.role
	}
}

// noteRole takes what a member says about its neighbours.
func (r *Reader) noteRole(o *objectWalk, role role, key string, value node) {
	switch role {
	case qualityRole:
		isStatus := strings.EqualFold(key, "status")
		o.hasQuality = o.hasQuality || !isStatus || o.depth > 0
		o.hasStatus = o.hasStatus || isStatus
		o.hasStatusCode = o.hasStatusCode || strings.EqualFold(key, "statuscode")
		o.quality |= r.doubtIn(key, value)
	case valueRole:
		o.hasValue = true
	case timeRole:
		if o.ownUs == 0 && r.wanted == nil && !r.isTimedWithin(&o.context) {
			o.ownUs = sentIn(value, r.ArrivalUs)
		}
	case deviceRole:
		o.isDataSet = o.isDataSet || isWriter(key)
	case dataSetRole:
		o.isDataSet = o.isDataSet || key == "Payload"
	}
}

// walkValue adds the readings in the value of a member. isKey: the member is a part of its item's name.
func (r *Reader) walkValue(o *objectWalk, key string, value node, c context, isKey bool) {
	switch {
	case o.depth == 0 && !o.hasTag && (c.role == valueRole || c.role == dataSetRole):
		o.hasTag = c.role == valueRole || o.isDataSet
		r.walkValueOfPayload(o.node, key, value, c, o.hasTag)
	case r.wanted != nil && r.wanted.steps[o.depth] != (step{text: key}), r.wanted == nil && isKey:
	case key == "": // it has no name
		r.isCut = true
	default:
		from := len(r.readings)
		if r.walk(memberName(o.name, key), value, o.depth+1, c); !value.isContainer() && r.wanted == nil && len(r.readings) > from {
			r.interpretScalar(o, key, value, c, from)
		}
	}
}

// interpretScalar gives a second meaning to the reading at a place: as the value of SenML, or as a name of the device.
func (r *Reader) interpretScalar(o *objectWalk, key string, value node, c context, place int) {
	switch {
	case o.item != nil && key == "vs": // SenML has a text in place of v
		r.walk(memberName(o.name, "v"), value, o.depth+1, c)
	case c.role >= machineRole && !c.isInItem && (c.Device() == "" || !c.isDevice(deviceIn(value))):
		r.readings[place].Identifies = identifierIn(o.name, key, c.role, value)
	}
}

// giveTime gives the time of an object to those of its readings that have no nearer one.
func (r *Reader) giveTime(readings []Reading, sentUs uint64) {
	for i := range readings {
		if x := &readings[i]; x.sentUs == 0 && !r.isTimedWithin(&x.context) {
			x.sentUs = sentUs
		}
	}
}

// addLackingValue adds a text for an object that has a bad quality in place of its value. The last good one must not stand.
func (r *Reader) addLackingValue(o *objectWalk) {
	lacksValue := o.hasQuality && !o.hasContent || o.hasStatusCode && !o.hasValue && o.depth > 0
	mayLackValues := o.isDataSet && (o.hasQuality || o.hasStatus)
	r.namesVary = r.namesVary || lacksValue || mayLackValues
	if lacksValue && o.quality&doubtsValue != 0 || mayLackValues && o.quality&doubtsDataSet != 0 {
		c := o.context
		c.sentUs = cmp.Or(c.sentUs, o.ownUs)
		r.add(Reading{Name: o.name, value: node{kind: bare, raw: badText}, context: c})
	}
}

// isContent reports whether a member of this role may be something that was measured.
func (r role) isContent() bool {
	return !slices.Contains([]role{qualityRole, stampRole, timeRole, machineRole, deviceRole, idRole}, r)
}

// walkValueOfPayload reads a member such as "value" of the outermost object, which may say whose value it is.
func (r *Reader) walkValueOfPayload(payload node, key string, value node, c context, mayHaveTag bool) {
	tag := ""
	if mayHaveTag {
		tag = r.tagOf(payload, key)
	}
	r.namesVary = r.namesVary || tag != ""
	if tag == "" || len(tag) > MaxNameBytes {
		if r.wanted == nil || r.wanted.steps[0] == (step{text: key}) {
			r.walk(key, value, 1, c)
		}
		return
	}
	switch name := memberName(ItemName("", tag), key); {
	case r.wanted == nil:
		r.add(Reading{Kind: Tag, value: node{kind: bare, raw: tag}, context: context{source: c.source}})
		r.walk(key, value, 1, c)
		c.isInItem = true
		r.walk(name, value, 2, c)
	case r.wanted.steps[0] == step{text: key}:
		r.walk(name, value, 1, c)
	case len(r.wanted.steps) > 1 && r.wanted.steps[0] == step{tag, true} && r.wanted.steps[1] == step{text: key}:
		r.walk(name, value, 2, c)
	}
}
