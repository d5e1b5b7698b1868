package sparkplugtest

import (
	_ "embed"
	"encoding/base64"
	"strings"
)

// The topics of an edge node and its device.
const NodeBirth, DeviceBirth, DeviceData = "spBv1.0/g/NBIRTH/n", "spBv1.0/g/DBIRTH/n/d", "spBv1.0/g/DDATA/n/d"

//go:embed testdata/sparkplug.txt
var recorded string

// Sparkplug returns a payload of npm's sparkplug-client: see testdata/sparkplug.js. With the right birth, temp is
// always 21.5 and rpm -900.
func Sparkplug(name string) string {
	for line := range strings.Lines(recorded) {
		if text, ok := strings.CutPrefix(line, name+" "); ok {
			payload, _ := base64.StdEncoding.DecodeString(text)
			return string(payload)
		}
	}
	panic("no such payload: " + name)
}
