package acl

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestJSONLosesNoCondition: a rule in JSON is refused if one of its conditions is null or unknown.
func TestJSONLosesNoCondition(t *testing.T) {
	for condition, want := range map[string]string{
		`"users": ["null"]`:        "",
		`"users": null`:            "users: is empty",
		`"retain": null`:           "retain: is empty",
		`"qos": [1, null]`:         "qos: is empty",
		`"claims": {"site": null}`: "claims: is empty",
		`"user": ["ann"]`:          `unknown field "user"`,
	} {
		var specs []Spec
		err := json.Unmarshal([]byte(`[{"allow": ["publish"], "topics": ["#"], `+condition+`}]`), &specs)
		switch {
		case (err == nil) != (want == ""), err != nil && !strings.Contains(err.Error(), want):
			t.Errorf("%s: %v, want %q", condition, err, want)
		case err == nil && len(specs[0].Users) != 1:
			t.Errorf("%s: is read as %s", condition, specs[0])
		}
	}
}
