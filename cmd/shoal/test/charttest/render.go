// Package charttest renders a Helm chart for tests. Helm itself takes more than a minute to
// compile.
package charttest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig/v3"
	"go.yaml.in/yaml/v3"
)

// Render fills in the templates of the chart in dir, as helm does for a release shoal in the
// namespace default, and returns them by name. The values, in YAML, come on top of the chart's.
// With pods it is an upgrade of a release that has so many. It panics if a file or the values
// cannot be read.
func Render(dir, values string, pods ...int) (files map[string]string, err error) {
	var u Upgrade
	if len(pods) > 0 {
		u.Running = map[string]map[string]any{"StatefulSet/shoal": {"spec": map[string]any{"replicas": float64(pods[0])}}}
	}
	return u.Render(dir, values)
}

// Upgrade is what helm upgrade finds of a release. The zero value is an installation.
type Upgrade struct {
	// Running are the objects in the namespace, by kind and name, such as StatefulSet/shoal.
	Running map[string]map[string]any
	// Reuse is the directory of the installed chart for --reuse-values, which takes the defaults
	// from there.
	Reuse string
	// APIs are those that the cluster has beyond the usual ones, such as security.openshift.io/v1.
	APIs []string
}

// Render is like the function Render.
func (u Upgrade) Render(dir, values string) (files map[string]string, err error) {
	all := Values(mustRead(filepath.Join(cmp.Or(u.Reuse, dir), "values.yaml")))
	merge(all, Values([]byte(values)))
	if err := validate(dir, all); err != nil {
		return nil, err
	}
	about := Values(mustRead(filepath.Join(dir, "Chart.yaml")))
	data := map[string]any{
		"Values":  all,
		"Chart":   map[string]any{"Name": about["name"], "Version": about["version"], "AppVersion": about["appVersion"]},
		"Release": map[string]any{"Name": "shoal", "Namespace": "default", "Service": "kubectl", "IsInstall": u.Running == nil},
		"Files":   chartFiles(dir),

		"Capabilities": map[string]any{"APIVersions": apiVersions(u.APIs)},
	}
	t := template.New("chart").Option("missingkey=zero")
	t.Funcs(sprig.TxtFuncMap()).Funcs(template.FuncMap{
		"toYaml":   toYAML,
		"fromYaml": func(text string) map[string]any { return Values([]byte(text)) },
		"fail":     func(why string) (string, error) { return "", errors.New(why) },
		"include": func(name string, data any) (string, error) {
			var out strings.Builder
			err := t.ExecuteTemplate(&out, name, data)
			return out.String(), err
		},
		"lookup": func(_, kind, namespace, name string) map[string]any {
			if namespace != "default" {
				return nil
			}
			return u.Running[kind+"/"+name]
		},
		"tpl": func(text string, data any) (string, error) {
			var out strings.Builder
			err := template.Must(template.Must(t.Clone()).New("tpl").Parse(text)).Execute(&out, data)
			return out.String(), err
		},
	})
	var names []string
	err = filepath.WalkDir(filepath.Join(dir, "templates"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		names = append(names, path)
		_, err = t.New(path).Parse(string(mustRead(path)))
		return err
	})
	files = map[string]string{}
	for _, name := range names {
		var out bytes.Buffer
		err = errors.Join(err, t.ExecuteTemplate(&out, name, data))
		if text := strings.TrimSpace(strings.ReplaceAll(out.String(), "<no value>", "")); text != "" {
			files[strings.TrimPrefix(name, filepath.Join(dir, "templates")+"/")] = text + "\n"
		}
	}
	return files, err
}

// apiVersions is helm's .Capabilities.APIVersions.
type apiVersions []string

func (a apiVersions) Has(api string) bool { return slices.Contains(a, api) }

// chartFiles is helm's .Files.
type chartFiles string

func (dir chartFiles) Get(name string) string {
	return string(mustRead(filepath.Join(string(dir), name)))
}

// Values reads YAML as helm does: by way of JSON, with all numbers floating.
func Values(text []byte) (out map[string]any) {
	var v map[string]any
	must(yaml.Unmarshal(text, &v))
	b, err := json.Marshal(v)
	must(err)
	must(json.Unmarshal(b, &out))
	return out
}

func toYAML(v any) string {
	b, err := json.Marshal(v)
	must(err)
	var plain any
	must(yaml.Unmarshal(b, &plain))
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	must(e.Encode(plain))
	return strings.TrimSuffix(out.String(), "\n")
}

func merge(to, from map[string]any) {
	for k, v := range from {
		inner, isMap := v.(map[string]any)
		if old, was := to[k].(map[string]any); isMap && was {
			merge(old, inner)
		} else if v == nil && to[k] != nil {
			delete(to, k) // null removes a default
		} else {
			to[k] = v
		}
	}
}

func mustRead(path string) []byte {
	b, err := os.ReadFile(path)
	must(err)
	return b
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
