// Package console serves web pages with which operators watch and operate the cluster.
//
// The pages are one program in the browser. It uses only the HTTP API of the node
// that served it, like any other client of the API. There are no cookies.
//
// # Assets
//
// The sources are in web, and what the browser loads is in assets, which is committed, so that
// go build needs nothing but Go. "make console" builds the assets from the sources, with the
// versions in web/package-lock.json. It also writes the hash of the sources and the licences of
// the packages that the assets contain. A test fails if the sources have changed since then.
//
// New sources are TypeScript, which "make console-check" gives to the compiler and to ESLint. The .d.ts files
// declare what they use of the JavaScript sources, which are not checked. "make console" generates the types of the
// API, web/src/model.ts, from its OpenAPI document, and the path of a request selects the type of its answer.
//
// # Security
//
// The assets contain nothing secret, so everybody who can reach the HTTP listener may load
// them. What they show comes from the API, which has its own rules: see package api. If the
// API wants a token, the pages ask for one, or for a user and password with which they get one. They keep
// the first kind in the browser's sessionStorage, the second in its localStorage, and never the password.
// They send the token in the header Authorization. Other web pages cannot make the browser send that
// header, so they cannot use the login.
//
// Show a control only if the role may use it: see may in web/src/role.ts.
//
// The Content-Security-Policy allows only scripts and styles from the node itself, none inline,
// and connections only to the node from which the pages came. So no request goes elsewhere,
// and a Client Identifier or payload that looks like HTML can do nothing, even if the pages
// failed to escape it.
package console
