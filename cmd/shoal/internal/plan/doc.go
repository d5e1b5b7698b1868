// Package plan compares what a cluster has with what definitions say, and carries out the difference. It knows no kind of
// thing: each Kind describes its things as fields, and makes its own changes. DESIGN.md has the reasons.
package plan
