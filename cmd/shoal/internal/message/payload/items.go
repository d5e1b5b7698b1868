package payload

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// role is what a member of an object says about its neighbours.
type role uint8

const (
	ordinary role = iota
	valueRole
	qualityRole
	stampRole   // it comes also without a value, and names nothing
	dataSetRole // the values of OPC UA PubSub
	unitRole
	machineRole // it may name a device, and is no part of a key
	timeRole
	baseRole // of SenML: it also holds for the items that follow
	// The other roles name an item. Their order is that of the parts of its key.
	deviceRole
	idRole
	nameRole
	typeRole
	labelRole // counts only without an identifier or a name
	roleCount
)

// roles is by the member's name in lower case.
var roles = func() map[string]role {
	all := map[string]role{}
	for r, names := range map[role]string{
		valueRole:   "v val value",
		qualityRole: "q quality qualitycode status statuscode valid isvalid is_valid",
		stampRole:   "servertimestamp serverpicoseconds sourcepicoseconds uatype",
		dataSetRole: "payload",
		unitRole:    "u",
		machineRole: "machine machineid machine_id asset assetid asset_id dev devid dev_id dev_eui devicename device_name sensorname sensor_name publisherid serial mac slaveid slave_id unitid unit_id node node_id",
		timeRole:    "t ts time timestamp sourcetimestamp",
		baseRole:    "bn bt bv bs bu bver",
		deviceRole:  "device deviceid device_id deveui gatewayid sensor sensorid sensor_id datasetwriterid",
		idRole:      "id nodeid tagid tag_id tagpath path address register",
		nameRole:    "n name tag tagname tag_name key metric variable parameter",
		typeRole:    "type",
		labelRole:   "browsename displayname datasetwritername label topic channel",
	} {
		for name := range strings.FieldsSeq(names) {
			all[name] = r
		}
	}
	return all
}()

// roleLengths has a bit for the length of each name in roles, by its first and last letter. Most members fail there.
var roleLengths = func() (all [32][32]uint32) {
	for name := range roles {
		all[name[0]%32][name[len(name)-1]%32] |= 1 << len(name)
	}
	return all
}()

func roleOf[T string | []byte](key T) role {
	var lower [len("datasetwritername")]byte
	if len(key) == 0 || len(key) > len(lower) || roleLengths[key[0]%32][key[len(key)-1]%32]&(1<<len(key)) == 0 {
		return ordinary
	}
	for i := range len(key) {
		if lower[i] = key[i]; 'A' <= key[i] && key[i] <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return roles[string(lower[:len(key)])]
}

// NamesItems reports whether a member with this name can be the key of an item.
func NamesItems(member string) bool { return roleOf(member) >= deviceRole }

// dataType matches a member "type" that says how a value is encoded, and not what is measured.
var dataType = lazyregexp.New(`(?i)^(u?int|u?[dl]?word|[sdl]int|u[sdl]int|integer|float|double|l?real|bool|boolean|bit|s?byte|short|long|number|numeric|string|text|datetime)\d*$`)

// item is what an object in a list says about itself.
type item struct {
	// key joins all members that name it, since one alone may not be unique. It is "" if there is none.
	key            string
	members, parts [roleCount]string // those in the key, and their values
	// at is its time in any unit, or 0. isSample: that is surely a time.
	at       float64
	isSample bool
	// isRecord: at is a time of SenML, with its base. A negative one is in seconds before the arrival.
	isRecord bool
	// unit is that of a record of SenML. hasValue: it has a member such as v.
	unit     string
	hasValue bool
}

// isKeyedBy reports whether a member is a part of the key, and so no reading.
func (it *item) isKeyedBy(member string) bool {
	r := roleOf(member)
	return r == baseRole || r >= deviceRole && it.members[r] == member
}

// base has the base fields of SenML.
type base struct {
	name, unit  string
	time, value float64
}

// itemKey reads an object in a list. It updates b, which begins empty with each list.
func (d *document) itemKey(n node, b *base) (it item) {
	parts := &it.parts
	for m := d.members(n); ; {
		key, v, ok := m.next()
		if !ok {
			break
		}
		switch r := roleOf(key); {
		case r == valueRole, key == "vs", key == "vb":
			it.hasValue = true
		case v.isContainer() || v.raw == "null":
		case key == "u":
			it.unit = v.text()
		case r < timeRole:
		case r == timeRole:
			it.at = timeIn(v)
			it.isSample = it.at >= earliestSeconds || len(key) > 1 && (it.at != 0 || v.raw == "0") // t may be a temperature
		case key == "bu":
			b.unit = v.text()
		case key == "bn":
			b.name = v.text()
		case key == "bt":
			b.time = timeIn(v)
		case key == "bv":
			b.value, _ = numberIn(v.text())
		case r == baseRole || parts[r] != "":
		case v.kind == bare && r > idRole && key != "channel": // n may be a count
		case r != typeRole || !dataType.MatchString(v.text()):
			parts[r], it.members[r] = v.text(), key
		}
	}
	if parts[idRole] != "" || parts[nameRole] != "" || it.members[deviceRole] == "gatewayId" { // a radio's channel changes
		parts[labelRole], it.members[labelRole] = "", ""
	}
	it.unit = cmp.Or(it.unit, b.unit)
	it.key, it.at = b.name[:min(len(b.name), MaxNameBytes+1)]+it.joinedParts(), b.time+it.at
	it.isRecord = b.time != 0 || it.at < 0 && it.hasValue && (b.name != "" || it.members[nameRole] == "n")
	return it
}

func (it *item) joinedParts() (key string) {
	for _, part := range it.parts[deviceRole:] {
		if key != "" && part != "" {
			key += "/"
		}
		key += part
	}
	return key
}

func timeIn(n node) float64 {
	if at, _ := numberIn(n.text()); !math.IsNaN(at) {
		return at
	}
	return float64(isoTimeIn(n.text()))
}

// isoTimeIn returns microseconds, or 0. A time without a zone counts as UTC, which is enough to compare two of them.
func isoTimeIn(text string) int64 {
	const day = len(time.DateOnly)
	if len(text) < len(time.DateTime) || len(text) > maxNumberBytes || text[4] != '-' {
		return 0
	}
	if text[day] == ' ' {
		text = text[:day] + "T" + text[day+1:]
	}
	if !strings.ContainsAny(text[day:], "Z+-") {
		text += "Z"
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0
	}
	return t.UnixMicro()
}

// IsTime reports whether a member with this name may say when its neighbours were measured.
func IsTime(member string) bool { return roleOf(member) == timeRole }

// IsValue reports whether a member with this name is the value of an item.
func IsValue(member string) bool { return roleOf(member) == valueRole }

// tagOf returns the key of a payload that is one item, or "". An id may number the messages, so it counts only beside a v.
func (d *document) tagOf(n node, valueMember string) string {
	it := d.itemKey(n, new(base))
	if roleOf(valueMember) == dataSetRole {
		if !isWriter(it.members[deviceRole]) {
			return ""
		}
		return it.parts[deviceRole]
	}
	if id := it.members[idRole]; strings.EqualFold(id, "id") && valueMember != "v" {
		it.parts[idRole] = ""
	}
	it.parts[typeRole], it.parts[labelRole] = "", ""
	return it.joinedParts()
}

func isWriter(member string) bool { return strings.EqualFold(member, "DataSetWriterId") }
