// Package assertions has only tests. They fail if product code looks for an interface of this module by type assertion,
// and the compiler does not check the types that it is meant to find. Otherwise a changed signature would still
// compile, and silently turn a feature off.
package assertions
