package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"time"
)

// Path is where Handler expects its requests.
const Path = "/console/"

//go:embed assets
var assets embed.FS

// contentTypes are those of the assets. Package mime would also ask the machine's own table.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
}

// asset is a file for the browser. It is immutable.
type asset struct {
	body        []byte
	contentType string
	etag        string
}

// Handler serves the pages below Path.
func Handler() http.Handler {
	files := load()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		file, ok := files[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		h := w.Header()
		h.Set("Content-Type", file.contentType)
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		// The browser asks each time, and gets 304 unless the node was upgraded.
		h.Set("Cache-Control", "no-cache")
		h.Set("ETag", file.etag)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(file.body))
	})
}

// load returns the assets by the path of their URL.
func load() map[string]asset {
	files := make(map[string]asset)
	entries, err := fs.ReadDir(assets, "assets")
	if err != nil { // cannot fail: the files are part of the program
		panic(err)
	}
	for _, e := range entries {
		body, err := fs.ReadFile(assets, "assets/"+e.Name())
		if err != nil {
			panic(err)
		}
		url := Path + e.Name()
		if e.Name() == "index.html" {
			url = Path
		}
		files[url] = asset{body, contentTypes[path.Ext(e.Name())], fmt.Sprintf(`"%x"`, sha256.Sum256(body))}
	}
	return files
}

// policy is the Content-Security-Policy.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
