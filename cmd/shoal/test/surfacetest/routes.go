package surfacetest

import (
	"errors"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
)

// plainPaths are served beside the API, so openapi.json does not describe them.
var plainPaths = []string{"/", "/console/", "/livez", "/metrics", "/readyz", "/startupz"}

// routes returns the HTTP routes of the tree at root, with their parameters and JSON fields. The
// node must run the program of this tree. TestSurfaceIsDocumented holds openapi.json to the code.
func routes(root string, n *node) (Surface, error) {
	s := Surface{}
	for _, path := range plainPaths {
		status, _, err := n.get(path)
		if err != nil {
			return nil, err
		}
		// A probe answers 503 while a busy machine holds the node up.
		if status == http.StatusOK || status == http.StatusServiceUnavailable {
			s.add("route GET " + path)
		}
	}
	d, err := readDocument(filepath.Join(root, "cmd", "shoal", "internal", "api", "openapi.json"))
	if errors.Is(err, fs.ErrNotExist) {
		s.addUndescribedAPI()
		return s, nil
	}
	for path := range d.at(object(d), "paths") {
		for method, operation := range d.at(object(d), "paths", path) {
			s.addOperation("route "+strings.ToUpper(method)+" "+path, d, d.at(operation))
		}
	}
	s.addSchema("route * error", d, d.at(object(d), "components", "schemas", "Problem"), output)
	return s, err
}

func (s Surface) addOperation(item string, d document, operation object) {
	s.add(item)
	for _, p := range list(operation["parameters"]) {
		p := d.at(p)
		name := item + " " + p["in"].(string) + " " + p["name"].(string)
		s.addSchema(name, d, p["schema"], input)
		s.addPresence(name, p["required"] == true, input)
	}
	for _, content := range d.at(operation, "requestBody", "content") {
		s.addSchema(item+" body", d, d.at(content, "schema"), input)
	}
	for mediaType, content := range d.at(operation, "responses", "200", "content") {
		s.add(item, mediaType)
		s.addSchema(item+" answer", d, d.at(content, "schema"), output)
	}
}
