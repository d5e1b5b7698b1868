package surfacetest

import (
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// helmValues returns the values that the chart in the tree at root accepts or has defaults for.
func helmValues(root string) (Surface, error) {
	chart := filepath.Join(root, "helm", "shoal")
	d, err := readDocument(filepath.Join(chart, "values.schema.json"))
	if err != nil {
		return nil, err
	}
	s := Surface{}
	s.addSchema("helm .Values", d, object(d), input)

	text, err := os.ReadFile(filepath.Join(chart, "values.yaml"))
	if err != nil {
		return nil, err
	}
	var defaults object
	if err := yaml.Unmarshal(text, &defaults); err != nil {
		return nil, err
	}
	s.addValues("helm .Values", defaults)
	return s, nil
}

// addValues adds the defaults, and so finds the values inside objects that the schema leaves open.
func (s Surface) addValues(item string, values object) {
	for name, value := range values {
		s.add(item + "." + name)
		if inner, ok := value.(object); ok {
			s.addValues(item+"."+name, inner)
		} else {
			s.addDefault(item+"."+name, value)
		}
	}
}
