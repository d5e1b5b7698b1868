package health

import (
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/access"
)

// Settings has the settings of a node, by area. Only nodes that have an area are compared in it. So a
// listener that only some nodes have is no difference, and neither is an area that a later version adds.
type Settings map[string]SettingsArea

// SettingsArea has settings by the names that operators see. A setting that it lacks is not set.
type SettingsArea map[string]SettingValue

// SettingValue is the value of a setting. Operators see only its Text.
type SettingValue struct {
	Text   string `json:"text"`
	Sum    string `json:"sum,omitempty"`
	Salted string `json:"salted,omitempty"`
}

// SetFile sets a setting to the contents of a file. unit names what the file has, such as "user".
func (a SettingsArea) SetFile(setting, unit string, f access.Fingerprint) {
	if f.Count != 1 {
		unit += "s"
	}
	a[setting] = SettingValue{Text: fmt.Sprint(f.Count, " ", unit), Sum: hex.EncodeToString(f.Sum[:]), Salted: hex.EncodeToString(f.Salted[:])}
}

// SetSection sets a setting for each value in a section of the configuration, with names such as
// limits.client.publish-rate. Limits of users are one setting, because there may be thousands.
func (a SettingsArea) SetSection(name, text string) error {
	var section any
	if err := yaml.Unmarshal([]byte(text), &section); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	a.setTree(name, section)
	return nil
}

func (a SettingsArea) setTree(name string, tree any) {
	switch tree := tree.(type) {
	case map[string]any:
		if name == "limits.users" {
			var users []string
			for user, limits := range tree {
				users = append(users, fmt.Sprintf("%q %v", user, limits))
			}
			a.SetFile(name, "user", access.NewFingerprint(users))
			return
		}
		for key, below := range tree {
			a.setTree(name+"."+key, below)
		}
	case []any:
		items := map[string]bool{}
		for _, item := range tree {
			items[fmt.Sprint(item)] = true
		}
		a[name] = SettingValue{Text: strings.Join(slices.Sorted(maps.Keys(items)), ",")}
	default:
		a[name] = SettingValue{Text: fmt.Sprint(tree)}
	}
}
