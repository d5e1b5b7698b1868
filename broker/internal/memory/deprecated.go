package memory

// PutOffCollection was a hint to delay the next garbage collection.
//
// Deprecated: It does nothing.
func (*Watch) PutOffCollection() {}
