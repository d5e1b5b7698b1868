package definitions

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// tenantProperties has the keys of an entry of tenants, apart from the limits.
type tenantProperties struct {
	Name        string `yaml:"name" doc:"the tenant's name"`
	Mountpoint  string `yaml:"mountpoint" doc:"the prefix of its topics, with a final slash; the name and a slash if missing. It cannot change"`
	Description string `yaml:"description" doc:"a text for people"`
	Disabled    bool   `yaml:"disabled" doc:"its clients and users are locked out"`
}

// tenantFields returns a field for each key of an entry of tenants.
func tenantFields() []reflect.StructField {
	fields := slices.Collect(reflect.TypeFor[tenantProperties]().Fields())
	for i, k := range types.TenantLimitKeys {
		tag := "yaml:" + strconv.Quote(k.Key) + " doc:" + strconv.Quote(k.Doc+"; a total for the whole cluster")
		fields = append(fields, reflect.StructField{Name: "Limit" + strconv.Itoa(i), Type: reflect.TypeFor[string](), Tag: reflect.StructTag(tag)})
	}
	return fields
}

func (r *reader) readTenants(list *yaml.Node) {
	var keys []string
	for _, f := range tenantFields() {
		keys = append(keys, f.Tag.Get("yaml"))
	}
	for _, item := range r.items("tenants", list) {
		if name, what, ok := r.entryName(types.KindTenant, item); ok {
			t := types.TenantDefinition{Name: name}
			r.eachKey(item, what, keys, func(key string, v *yaml.Node) { r.readTenantKey(&t, what, key, v) })
			r.Tenants = append(r.Tenants, t)
		}
	}
}

func (r *reader) readTenantKey(t *types.TenantDefinition, what, key string, v *yaml.Node) {
	text, ok := r.text(what, key, v)
	if !ok {
		return
	}
	var err error
	switch key {
	case "mountpoint":
		t.Mountpoint = text
	case "description":
		t.Description = strings.TrimSuffix(text, "\n") // a folded block ends with one
	case "disabled":
		t.Disabled, err = value.Bool(text)
	}
	for _, k := range types.TenantLimitKeys {
		if k.Key == key {
			err = k.Set(&t.Limits, text)
		}
	}
	if err != nil {
		r.fail(v, "%s%s: %v", what, key, err)
	}
}

func writeTenants(d *types.Definitions) (any, error) {
	if len(d.Tenants) == 0 {
		return nil, nil
	}
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for i := range d.Tenants {
		t, m := &d.Tenants[i], newMapping()
		m.text("name", t.Name)
		m.text("mountpoint", t.Mountpoint)
		m.text("description", t.Description)
		if t.Disabled {
			m.plain("disabled", "true")
		}
		for _, k := range types.TenantLimitKeys {
			if text := k.Text(&t.Limits); text != "" {
				m.plain(k.Key, text)
			}
		}
		list.Content = append(list.Content, m.Node)
	}
	return list, nil
}
