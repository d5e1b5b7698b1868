package transport

// The answers are unknown on Windows, where no node runs.

func hungUp(int) bool { return false }

func unread(int) bool { return false }
