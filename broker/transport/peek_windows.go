package transport

// The answers are unknown on Windows, where no node runs.

func hungUp(int) bool { return false }

func hasUnread(int) bool { return false }
