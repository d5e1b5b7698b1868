package types

// Problem: every error has this form (RFC 9457).
type Problem struct {
	// Title is the HTTP status in words.
	Title  string `json:"title"`
	Status int    `json:"status"`
	// Detail is what is wrong, and what to do.
	Detail string `json:"detail"`
}
