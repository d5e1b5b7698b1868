package stream

// Formats that no release has written. CheckFormat refuses them.
const (
	// Deprecated: Use [FormatTaken].
	FormatOrder = 2
	// Deprecated: Use [FormatTaken].
	FormatRefusals = 3
	// Deprecated: Use [FormatTaken].
	FormatPayers = 4
	// Deprecated: Use [FormatTaken].
	FormatPresence = 5
	// Deprecated: Use [FormatTaken].
	FormatBans = 6
	// Deprecated: Use [FormatTaken].
	FormatBackups = 6
	// Deprecated: Use [FormatTaken].
	FormatFastClients = 7
	// Deprecated: Use [FormatTaken].
	FormatTransfers = 8
	// Deprecated: Use [FormatTaken].
	FormatDetection = 8
	// Deprecated: Use [FormatTaken].
	FormatRegisters = 9
	// Deprecated: Use [FormatTaken].
	FormatPatterns = 10
	// Deprecated: Use [FormatTaken].
	FormatCharges = 11
)
